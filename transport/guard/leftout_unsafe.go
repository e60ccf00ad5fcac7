//go:build keyval_unsafe

package guard

import "os"

// fixDisabled lets the simulation prove that it would detect a missing fix. The build tag
// exists only for that test.
func fixDisabled(rule string) bool { return os.Getenv("KEYVAL_UNSAFE") == rule }
