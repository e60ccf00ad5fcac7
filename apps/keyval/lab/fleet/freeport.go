package fleet

import (
	"net"
	"time"
)

// CheckAddr returns an error if addr is in use. Otherwise the caller can listen on it immediately.
func CheckAddr(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return release(l.(*net.TCPListener))
}

// PickPort returns a free port of host. It leaves a closed connection there, so that for about a minute the
// system gives the port to no other process that asks for a free one.
func PickPort(host string) (port int, err error) {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return 0, err
	}
	if c, err := net.DialTimeout("tcp", l.Addr().String(), time.Second); err == nil { // the port is free in any case
		if accepted, err := l.Accept(); err == nil {
			_ = accepted.Close() // the end that closes first stays in TIME_WAIT
		}
		_ = c.Close() // it carried nothing
	}
	return l.Addr().(*net.TCPAddr).Port, release(l.(*net.TCPListener))
}
