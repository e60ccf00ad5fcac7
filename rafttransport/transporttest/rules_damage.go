package transporttest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// damagedInTransit flips a bit in a text that each kind of message carries. It cannot find that text in
// a transport that encrypts or compresses, and then skips the rule.
func damagedInTransit(l *lab) error {
	const text = "amount=100"
	var damaged atomic.Bool
	check := func(got []byte) {
		if len(got) > 0 && string(got) != text { // a wrapper may repeat a request without its id
			damaged.Store(true)
		}
	}
	header := raft.RPCHeader{ID: []byte(text)}
	a, b, err := l.pair(func(rpc raft.RPC) {
		switch r := rpc.Command.(type) {
		case *raft.AppendEntriesRequest:
			for _, entry := range r.Entries {
				check(entry.Data)
			}
		case *raft.RequestVoteRequest:
			check(r.ID)
		case *raft.TimeoutNowRequest:
			rpc.Respond(&raft.TimeoutNowResponse{RPCHeader: header}, nil)
			return
		case *raft.InstallSnapshotRequest:
			got, err := io.ReadAll(rpc.Reader)
			if err != nil || int64(len(got)) != r.Size { // as in Raft
				rpc.Respond(bareAnswer(r), errors.New("the snapshot is incomplete"))
				return
			}
			check(got)
		}
		rpc.Respond(bareAnswer(rpc.Command), nil)
	})
	if err != nil {
		return err
	}
	if network(b.config.Bind) != "tcp" {
		l.cannotReach(b.config.Bind)
		return nil
	}
	relay, err := newFlipper(b.config.Bind, text)
	if err != nil {
		return err
	}
	defer relay.close()
	at, entry := raft.ServerAddress(relay.Addr().String()), numbered(1)
	entry.Entries[0].Data = []byte(text)
	sendEntry := func() error { return a.AppendEntries(b.id, at, entry, new(raft.AppendEntriesResponse)) }
	if sendEntry() != nil || !relay.used.Load() {
		l.skip(errNoRelay)
		return nil
	}
	for _, message := range []struct {
		what string
		send func() error
	}{
		{"entry", sendEntry},
		{"request for a vote", func() error {
			return a.RequestVote(b.id, at, &raft.RequestVoteRequest{RPCHeader: header}, new(raft.RequestVoteResponse))
		}},
		{"response", func() error {
			var resp raft.TimeoutNowResponse
			err := a.TimeoutNow(b.id, at, new(raft.TimeoutNowRequest), &resp)
			if err == nil {
				check(resp.ID)
			}
			return err
		}},
		{"snapshot", func() error {
			return a.InstallSnapshot(b.id, at, &raft.InstallSnapshotRequest{Size: int64(len(text))}, new(raft.InstallSnapshotResponse), bytes.NewBufferString(text))
		}},
	} {
		relay.armed.Store(true)
		l.poll(func() bool { err = message.send(); return err == nil })
		if damaged.Load() {
			return fmt.Errorf("a damaged %s was delivered", message.what)
		}
		if err != nil {
			return fmt.Errorf("after a damaged %s: %w", message.what, err)
		}
		if relay.armed.Load() {
			l.skip(errNoPlainText)
		}
	}
	return nil
}

// A flipper relays TCP connections. While it is armed, it damages the next occurrence of a text.
type flipper struct {
	net.Listener
	target      string
	text        []byte
	armed, used atomic.Bool
	closed      chan struct{}
	running     sync.WaitGroup
}

func newFlipper(target, text string) (*flipper, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	f := &flipper{Listener: l, target: target, text: []byte(text), closed: make(chan struct{})}
	f.running.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			f.used.Store(true)
			f.running.Go(func() { f.relay(c) })
		}
	})
	return f, nil
}

func (f *flipper) close() {
	f.Listener.Close()
	close(f.closed)
	f.running.Wait()
}

func (f *flipper) relay(near net.Conn) {
	defer near.Close()
	far, err := net.Dial("tcp", f.target)
	if err != nil {
		return
	}
	defer far.Close()
	ended := newSignal()
	f.running.Go(func() { f.copy(near, far); ended.give() })
	f.running.Go(func() { f.copy(far, near); ended.give() })
	select {
	case <-ended:
	case <-f.closed:
	}
}

func (f *flipper) copy(to io.Writer, from io.Reader) {
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if i := bytes.Index(buf[:n], f.text); i >= 0 && f.armed.Swap(false) {
			buf[i+len(f.text)-1] ^= 1
		}
		if _, failed := to.Write(buf[:n]); err != nil || failed != nil {
			return
		}
	}
}
