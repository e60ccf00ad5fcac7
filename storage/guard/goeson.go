//go:build !keyval_unsafe

package guard

// continueAfterFailure reports whether writes continue after a failed write.
func continueAfterFailure() bool { return false }
