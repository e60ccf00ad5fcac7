package address

import (
	"context"
	"errors"
	"io"
	"net"
	"strconv"
	"syscall"
)

// Reserve chooses a free TCP port on host. Until the result is closed, the system gives that port to no one
// else, but a listener can ask for it any number of times.
func Reserve(ctx context.Context, host string) (port string, _ io.Closer, _ error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return "", nil, err
	}
	defer closeListener(l.(*net.TCPListener))
	// The accepted end of a connection keeps the port in use.
	dialed, err := new(net.Dialer).DialContext(ctx, "tcp", l.Addr().String())
	if err != nil {
		return "", nil, err
	}
	accepted, err := l.Accept()
	if err != nil {
		return "", nil, errors.Join(err, dialed.Close())
	}
	return strconv.Itoa(l.Addr().(*net.TCPAddr).Port), reservation{dialed, accepted}, nil
}

// closeListener stops listening before it closes l. A child process that is just starting has a copy of
// the socket, which would go on listening. Not every system supports that.
func closeListener(l *net.TCPListener) {
	if raw, err := l.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { shutDown(syscall.Shutdown, fd) })
	}
	_ = l.Close()
}

// shutDown is generic because the type of a descriptor differs on Windows.
func shutDown[FD ~int | ~uintptr](shutdown func(FD, int) error, fd uintptr) {
	_ = shutdown(FD(fd), syscall.SHUT_RD)
}

type reservation struct{ dialed, accepted net.Conn }

func (r reservation) Close() error { return errors.Join(r.dialed.Close(), r.accepted.Close()) }
