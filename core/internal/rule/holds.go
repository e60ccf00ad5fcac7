//go:build !keyval_unsafe

package rule

// Off reports whether the rule is switched off.
func Off(string) bool { return false }
