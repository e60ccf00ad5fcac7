package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/bench/peers/internal/servers"
	"github.com/forkbikash/keyval/core/tick"
)

const (
	writeInterval = 5 * time.Millisecond
	callTimeout   = 5 * time.Second // etcdctl's default
	prefix        = "writes/"
)

// A call is a write of a key that no other call writes.
type call struct {
	key          string
	began, ended time.Time
	err          error
	member       string // the address to which it was last sent; empty if it was not
}

// A writer starts writes at a fixed rate, so that a call that hangs does not delay the next.
type writer struct {
	stopped chan struct{}
	running sync.WaitGroup

	mu    sync.Mutex
	calls []call // in the order in which they ended
}

func startWriter(ctx context.Context, kv clientv3.KV) *writer {
	w := &writer{stopped: make(chan struct{})}
	w.running.Go(func() {
		for i, due := 0, time.Tick(writeInterval); ; i++ {
			select {
			case <-due:
				w.running.Go(func() { w.put(ctx, kv, fmt.Sprint(prefix, i)) })
			case <-w.stopped:
				return
			}
		}
	})
	return w
}

func (w *writer) put(ctx context.Context, kv clientv3.KV, key string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	began := time.Now()
	var to peer.Peer
	_, err := kv.Put(context.WithValue(ctx, peerKey{}, &to), key, strings.Repeat("v", 128))
	member := ""
	if to.Addr != nil {
		member = to.Addr.String()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls = append(w.calls, call{key, began, time.Now(), err, member})
}

type peerKey struct{}

// notePeer is an interceptor that fills in the peer in a call's context. etcd's client takes no options
// for a single call.
func notePeer(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	if to, ok := ctx.Value(peerKey{}).(*peer.Peer); ok {
		options = append(slices.Clip(options), grpc.Peer(to))
	}
	return invoke(ctx, method, request, reply, conn, options...)
}

// stop waits for the calls in flight, and returns all calls.
func (w *writer) stop() []call {
	close(w.stopped)
	w.running.Wait()
	return w.calls
}

// awaitSuccess waits until a write that begins after the call is acknowledged.
func (w *writer) awaitSuccess(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, servers.Patience)
	defer cancel()
	for since := time.Now(); ctx.Err() == nil; {
		tick.Sleep(ctx, 250*time.Millisecond)
		w.mu.Lock()
		found := slices.ContainsFunc(w.calls, func(c call) bool { return c.err == nil && c.began.After(since) })
		w.mu.Unlock()
		if found {
			return nil
		}
	}
	return fmt.Errorf("waiting for a write to succeed: %w", ctx.Err())
}

// verify checks that the store has every acknowledged write, and has applied none twice.
func verify(ctx context.Context, kv clientv3.KV, calls []call) error {
	ctx, cancel := context.WithTimeout(ctx, servers.Patience)
	defer cancel()
	listed, err := kv.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return fmt.Errorf("listing the writes: %w", err)
	}
	stored := make(map[string]bool)
	for _, entry := range listed.Kvs {
		if entry.Version > 1 {
			return fmt.Errorf("the write of %s was applied %d times", entry.Key, entry.Version)
		}
		stored[string(entry.Key)] = true
	}
	for _, c := range calls {
		if c.err == nil && !stored[c.key] {
			return fmt.Errorf("the acknowledged write of %s was lost", c.key)
		}
	}
	return nil
}

// An effect is what the client noticed of one fault.
type effect struct {
	gap         time.Duration
	failures    map[string]int // by error
	atSurvivors int            // the failures of calls that were not sent to a killed member
}

// effectsOf returns the effect of each outage. A gap counts in full if it overlaps the outage. A failed
// call counts once: for the last outage that began before it, or within a second after it.
func effectsOf(outages []outage, calls []call) []effect {
	effects := make([]effect, len(outages))
	for i := range effects {
		effects[i].failures = make(map[string]int)
	}
	var acknowledged time.Time
	for _, c := range calls {
		if c.err != nil {
			i := len(outages) - 1
			for i > 0 && outages[i].from.Sub(c.began) > time.Second {
				i--
			}
			effects[i].failures[status.Convert(c.err).Message()]++
			if killed := outages[i].killed; killed == "" || c.member != killed {
				effects[i].atSurvivors++
			}
			continue
		}
		for i, o := range outages {
			if !acknowledged.IsZero() && acknowledged.Before(o.until) && c.ended.After(o.from) {
				effects[i].gap = max(effects[i].gap, c.ended.Sub(acknowledged))
			}
		}
		acknowledged = c.ended
	}
	return effects
}
