//go:build !linux

package fleet

import "net"

// release only closes l, because other systems cannot shut down a listening socket.
func release(l *net.TCPListener) error { return l.Close() }
