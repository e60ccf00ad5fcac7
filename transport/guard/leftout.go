//go:build !keyval_unsafe

package guard

// fixDisabled reports whether the fix for a fault is disabled.
func fixDisabled(string) bool { return false }
