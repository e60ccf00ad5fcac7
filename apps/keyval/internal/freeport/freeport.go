// Package freeport checks that a TCP address is free, for code that starts other processes.
package freeport

import "net"

// Check returns an error if addr is in use. Otherwise the caller can listen on it immediately.
func Check(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return release(l.(*net.TCPListener))
}
