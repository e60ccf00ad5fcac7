package testbed

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

// A Relay forwards TCP connections, and can misbehave as a network does.
type Relay struct {
	Addr raft.ServerAddress

	// Blocked makes new connections hang, as a firewall does that admits only open ones.
	Blocked atomic.Bool
	// Open counts the connections that it forwards.
	Open atomic.Int64

	mu     sync.Mutex
	passed int // bytes, in both directions
	flipAt int
	mask   byte
	epoch  atomic.Int64 // counts the calls of Forget
}

// NewRelay returns a relay to target that lasts until the test ends.
func NewRelay(t *testing.T, target raft.ServerAddress) *Relay {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &Relay{Addr: raft.ServerAddress(l.Addr().String())}
	var running sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		running.Wait()
	})
	running.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			running.Go(func() { r.forward(t.Context(), c, string(target)) })
		}
	})
	return r
}

// Flip inverts the bits of mask in the byte that passes after so many others, counted from now.
func (r *Relay) Flip(after int, mask byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.flipAt, r.mask = r.passed+after, mask
}

// Forget makes the open connections drop all data, as a firewall does that has lost its state.
func (r *Relay) Forget() { r.epoch.Add(1) }

// Flipped reports whether that byte has passed.
func (r *Relay) Flipped() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.passed > r.flipAt
}

func (r *Relay) forward(ctx context.Context, near net.Conn, target string) {
	defer near.Close()
	if r.Blocked.Load() {
		<-ctx.Done()
		return
	}
	far, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	epoch := r.epoch.Load()
	r.Open.Add(1)
	defer r.Open.Add(-1)
	hangUp := func() { _, _ = near.Close(), far.Close() }
	defer context.AfterFunc(ctx, hangUp)()
	var both sync.WaitGroup
	for _, ends := range [][2]net.Conn{{near, far}, {far, near}} {
		both.Go(func() {
			_, _ = io.Copy(faultyWriter{ends[0], r, epoch}, ends[1])
			hangUp()
		})
	}
	both.Wait()
}

type faultyWriter struct {
	w     io.Writer
	relay *Relay
	epoch int64
}

func (f faultyWriter) Write(p []byte) (int, error) {
	r := f.relay
	if r.epoch.Load() != f.epoch {
		return len(p), nil
	}
	r.mu.Lock()
	if i := r.flipAt - r.passed; i >= 0 && i < len(p) {
		p = bytes.Clone(p)
		p[i] ^= r.mask
	}
	r.passed += len(p)
	r.mu.Unlock()
	return f.w.Write(p)
}

// CheckEveryDamagedByte damages each byte of a new connection in turn, from the handshake to the response
// to an entry. No damage may be delivered, and the entry must then arrive. Several bytes are tried at once,
// because some cost a timeout.
func CheckEveryDamagedByte(t *testing.T, open rafttransport.Opener) {
	t.Helper()
	const workers = 32
	var all sync.WaitGroup
	for first := range workers {
		all.Go(func() {
			for at, more := first, true; more; at += workers {
				more = false
				t.Run("", func(t *testing.T) { more = damageByte(t, open, at) })
			}
		})
	}
	all.Wait()
}

// damageByte reports whether the exchange has a byte at that position.
func damageByte(t *testing.T, open rafttransport.Opener, at int) bool {
	sent := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, LeaderCommitIndex: 6, Entries: []*raft.Log{{Index: 8, Term: 3, Data: []byte("amount=100")}}}
	want := raft.AppendEntriesResponse{Term: 3, LastLog: 8, Success: true, NoRetryBackoff: true}
	const arg = "timeout=500ms"
	a, b := Open(t, open, rafttransport.Config{ID: "a", ClusterID: "c", Arg: arg}), Open(t, open, rafttransport.Config{ID: "b", ClusterID: "c", Arg: arg})
	Serve(t, b, func(rpc raft.RPC) {
		if !reflect.DeepEqual(rpc.Command, sent) {
			t.Errorf("byte %d: the peer got %+v, want %+v", at, rpc.Command, sent)
		}
		rpc.Respond(&want, nil)
	})
	relay := NewRelay(t, b.LocalAddr())
	relay.Flip(at, 1<<(at%8))
	for range 2 { // damage may affect only later calls
		Until(t, "the entry arrives", func() bool {
			var got raft.AppendEntriesResponse
			err := a.AppendEntries("b", relay.Addr, sent, &got)
			if err == nil && !reflect.DeepEqual(got, want) {
				t.Errorf("byte %d: got the response %+v, want %+v", at, got, want)
			}
			return err == nil
		})
	}
	return relay.Flipped()
}

// CheckDamageIsLoggedOnce damages several requests.
func CheckDamageIsLoggedOnce(t *testing.T, open rafttransport.Opener) {
	t.Helper()
	var log LogBuffer
	a, b := Open(t, open, rafttransport.Config{ID: "a"}), Open(t, open, rafttransport.Config{ID: "b", Logger: log.Logger()})
	Serve(t, b, func(rpc raft.RPC) { rpc.Respond(new(raft.AppendEntriesResponse), errors.New("it was delivered")) })
	relay := NewRelay(t, b.LocalAddr())
	for range 3 {
		relay.Flip(2000, 1)
		err := a.AppendEntries("b", relay.Addr, &raft.AppendEntriesRequest{Entries: []*raft.Log{{Data: make([]byte, 4000)}}}, new(raft.AppendEntriesResponse))
		if err == nil || err.Error() == "it was delivered" {
			t.Fatalf("got %v, want a failure of the transport", err)
		}
	}
	if lines := log.Matching(); len(lines) != 1 || len(log.Matching("level=WARN", "damaged in transit")) != 1 {
		t.Errorf("got %q, want one warning of damage", lines)
	}
}
