package main

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/tcp"
)

func addTransports(to map[string]rafttransport.Opener) {
	to["ignores-tls"] = func(c rafttransport.Config) (rafttransport.Transport, error) {
		c.TLS = nil
		return tcp.Open(c)
	}
	to["ignores-switch"] = func(c rafttransport.Config) (rafttransport.Transport, error) {
		t, err := tcp.Open(c)
		return ignoresSwitch{t}, err
	}
	to["shared"] = openShared
}

type ignoresSwitch struct{ rafttransport.Transport }

func (ignoresSwitch) SetEncryption(rafttransport.Encryption) error { return nil }

// raftByte starts Raft's connections on a shared port.
const raftByte = 1

// openShared opens a correct transport, as a control.
func openShared(c rafttransport.Config) (rafttransport.Transport, error) {
	l, err := net.Listen("tcp", c.Bind)
	if err != nil {
		return nil, err
	}
	return tcp.OpenOn(c, sharedListener{l}, func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		if _, err := conn.Write([]byte{raftByte}); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return conn, nil
	})
}

type sharedListener struct{ net.Listener }

func (l sharedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &sharedConn{Conn: conn, skip: sync.OnceValue(func() error {
		var first [1]byte
		if _, err := io.ReadFull(conn, first[:]); err != nil || first[0] == raftByte {
			return err
		}
		return errors.New("another protocol")
	})}, nil
}

type sharedConn struct {
	net.Conn
	skip func() error // reads the first byte
}

func (c *sharedConn) Read(p []byte) (int, error) {
	if err := c.skip(); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}
