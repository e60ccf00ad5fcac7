//go:build !linux

package guard

import "os"

func evictLostPages(*os.File) error { return nil }
