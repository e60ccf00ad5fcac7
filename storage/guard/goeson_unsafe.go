//go:build keyval_unsafe

package guard

import "os"

// continueAfterFailure lets the simulation prove that it would notice a missing fail-stop. The build
// tag exists only for that test.
func continueAfterFailure() bool { return os.Getenv("KEYVAL_UNSAFE") == "fail-stop" }
