package cable

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
)

// echo returns the address of a server behind c.
func echo(t *testing.T, c *Cable) string {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func(l net.Listener) {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() {
				_, _ = io.Copy(conn, conn)
				_ = conn.Close()
			}()
		}
	}(c.Listener(l))
	return l.Addr().String()
}

func ping(conn net.Conn) error {
	if _, err := conn.Write([]byte{1}); err != nil {
		return err
	}
	_, err := conn.Read(make([]byte, 1))
	return err
}

func TestCutsBothDirections(t *testing.T) {
	var in, out Cable
	for _, tt := range []struct {
		name                string
		cut, client, server *Cable
	}{{"incoming", &in, nil, &in}, {"outgoing", &out, &out, nil}} {
		t.Run(tt.name, func(t *testing.T) {
			addr := echo(t, tt.server)
			connect := func() (net.Conn, error) {
				conn, err := tt.client.Dial(t.Context(), new(net.Dialer).DialContext, "tcp", addr)
				if err != nil {
					return nil, err
				}
				t.Cleanup(func() { _ = conn.Close() })
				return conn, ping(conn)
			}
			var open []net.Conn
			for i := range 20 { // closed connections are forgotten, and no others
				conn, err := connect()
				if err != nil {
					t.Fatal(err)
				}
				if i%2 == 0 {
					open = append(open, conn)
				} else {
					_ = conn.Close()
				}
			}
			tt.cut.Cut()
			for i, conn := range open {
				if ping(conn) == nil {
					t.Errorf("connection %d has survived the cut", i)
				}
			}
			if _, err := connect(); err == nil || tt.client != nil && !errors.Is(err, syscall.ENETUNREACH) {
				t.Errorf("a new connection: got %v, want it to fail", err)
			}
			tt.cut.Restore()
			if _, err := connect(); err != nil {
				t.Errorf("after Restore: %v", err)
			}
		})
	}
}
