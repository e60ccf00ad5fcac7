//go:build !unix

package httpapi

import "time"

func socketClosed(uintptr) (closed, known bool) { return false, false }

func socketSilence(uintptr) time.Duration { return 0 }
