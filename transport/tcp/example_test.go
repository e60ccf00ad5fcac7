package tcp_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/tcp"
)

// The first byte of a connection names its protocol.
const (
	raftByte = 1
	pingByte = 2
)

// A mux serves pings on a port, and is a net.Listener for Raft's connections to it.
type mux struct {
	net.Listener
	raft   chan net.Conn
	closed chan struct{}
}

func listen(address string) (*mux, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	m := &mux{l, make(chan net.Conn), make(chan struct{})}
	go func() {
		defer close(m.closed)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go m.route(conn)
		}
	}()
	return m, nil
}

func (m *mux) route(conn net.Conn) {
	var first [1]byte
	_ = conn.SetReadDeadline(time.Now().Add(5 * time.Second))
	_, _ = conn.Read(first[:]) // on error it names no protocol
	switch first[0] {
	case raftByte:
		select {
		case m.raft <- conn:
			return
		case <-m.closed:
		}
	case pingByte:
		_, _ = io.WriteString(conn, "pong")
	}
	_ = conn.Close()
}

func (m *mux) Accept() (net.Conn, error) {
	select {
	case conn := <-m.raft:
		return conn, nil
	case <-m.closed:
		return nil, net.ErrClosed
	}
}

// Dial makes a mux a raft.StreamLayer.
func (*mux) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return dialRaft(ctx, string(address))
}

func dial(ctx context.Context, address string, protocol byte) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write([]byte{protocol}); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

func dialRaft(ctx context.Context, address string) (net.Conn, error) {
	return dial(ctx, address, raftByte)
}

func ping(address raft.ServerAddress) (string, error) {
	conn, err := dial(context.Background(), string(address), pingByte)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	answer, err := io.ReadAll(conn)
	return string(answer), err
}

// Raft shares its port with another protocol.
func ExampleOpenOn() {
	open := func(id string) rafttransport.Transport {
		m, err := listen("127.0.0.1:0")
		if err != nil {
			panic(err)
		}
		t, err := tcp.OpenOn(rafttransport.Config{ID: id, ClusterID: "example"}, m, dialRaft)
		if err != nil {
			panic(err)
		}
		return t // for raft.NewRaft
	}
	a, b := open("a"), open("b")
	defer a.Close() //nolint:errcheck // the example is over
	defer b.Close() //nolint:errcheck // the example is over

	go func() {
		(<-b.Consumer()).RespChan <- raft.RPCResponse{Response: &raft.RequestVoteResponse{Granted: true}}
	}()
	var vote raft.RequestVoteResponse
	err := a.RequestVote("b", b.LocalAddr(), &raft.RequestVoteRequest{Term: 1}, &vote)
	fmt.Println(vote.Granted, err)
	fmt.Println(ping(b.LocalAddr()))
	// Output:
	// true <nil>
	// pong <nil>
}

// A program replaces raft.NewNetworkTransport, and keeps its raft.StreamLayer. All nodes of a
// cluster must do so together, because this transport begins with a handshake.
func ExampleOpenOn_streamLayer() {
	m, err := listen("127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	var layer raft.StreamLayer = m

	t, err := tcp.OpenOn(rafttransport.Config{ID: "a"}, layer, func(_ context.Context, address string) (net.Conn, error) {
		return layer.Dial(raft.ServerAddress(address), 5*time.Second)
	})
	if err != nil {
		panic(err)
	}
	defer t.Close() //nolint:errcheck // the example is over
	fmt.Println(string(t.LocalAddr()) == layer.Addr().String())
	// Output: true
}
