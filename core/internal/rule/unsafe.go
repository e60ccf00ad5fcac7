//go:build keyval_unsafe

package rule

import "os"

// Off reports whether the rule is switched off.
func Off(name string) bool { return os.Getenv("KEYVAL_UNSAFE") == name }
