//go:build !unix

package httpapi

func socketClosed(uintptr) (closed, known bool) { return false, false }
