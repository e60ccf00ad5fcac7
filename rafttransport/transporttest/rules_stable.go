package transporttest

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// stableRules check exchanges again after later ones. A transport breaks them if it reuses a
// buffer or a struct that it has handed out.
func stableRules() []Rule {
	return []Rule{
		{Name: "entries-stable", Description: "received entries do not change when later requests arrive, because the log keeps them", Source: "log_cache.go:StoreLogs", check: entriesStable},
		{Name: "request-stable", Description: "an unanswered request does not change when later ones arrive", Source: "raft.go:processRPC", check: requestStable},
		{Name: "snapshot-stable", Description: "a snapshot arrives intact when it is read slowly, beside other requests and snapshots", Source: "raft.go:installSnapshot", check: snapshotStable},
		{Name: "pipeline-stable", Description: "a pipelined response does not change when later ones arrive before Raft has read it", Source: "replication.go:pipelineDecode", optional: true, check: pipelineAnswers(readAhead)},
		{Name: "messages-stable", Description: "the other fields of answered requests, and responses, do not change after later exchanges", Source: promised, check: messagesStable},
	}
}

// readAhead is a pause in which a transport can receive more than Raft has asked for.
const readAhead = 10 * time.Millisecond

// rechecks collects checks to run after later exchanges. It is safe for concurrent use.
type rechecks struct {
	mu  sync.Mutex
	all []func() error
}

func (r *rechecks) add(check func() error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, check)
}

// run returns the first error.
func (r *rechecks) run() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, check := range r.all {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// askEachKind sends a stamped request of each kind, with consecutive terms from first on.
func (n *node) askEachKind(to *node, first uint64, each func(resp any)) error {
	for i, k := range stampedKinds(n.Transport) {
		resp, err := n.askStamped(to, k.request(first+uint64(i)))
		if err != nil {
			return fmt.Errorf("%s: %w", k.name, err)
		}
		each(resp)
	}
	return nil
}

func sameEntry(a, b *raft.Log) bool {
	return a != nil && b != nil && a.Index == b.Index && a.Term == b.Term && bytes.Equal(a.Data, b.Data) && bytes.Equal(a.Extensions, b.Extensions)
}

// entriesStable sends several sizes, since a transport may reuse only some buffers, and enough
// small requests to go around a ring of them.
func entriesStable(l *lab) error {
	return l.entriesStable(slices.Concat(slices.Repeat([]int{100}, laterCalls), slices.Repeat([]int{8 << 10}, 10), slices.Repeat([]int{300 << 10}, 3)))
}

// entriesStable sends an entry of each size in a call, and again in a pipeline. In half of the
// requests, small entries follow it.
func (l *lab) entriesStable(sizes []int) error {
	count := uint64(len(sizes))
	request := func(term uint64) *raft.AppendEntriesRequest {
		req := stampedEntries(term, sizes[term%count])
		if term%4 < 2 { // a transport may decode a batch in another way
			for i := range uint64(9) {
				req.Entries = append(req.Entries, &raft.Log{Index: term + 2 + i, Term: term, Data: stamp(term, 2+i, 50)})
			}
		}
		return req
	}
	var later rechecks
	a, b, err := l.pair(func(rpc raft.RPC) {
		if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && len(req.Entries) > 0 && req.Term < 3*count {
			term, kept := req.Term, slices.Clone(req.Entries)
			later.add(func() error {
				if !slices.EqualFunc(kept, request(term).Entries, sameEntry) {
					return mixedUp("the entries of request %d have changed: copy them out of the receive buffer", term)
				}
				return nil
			})
		}
		l.answerStamped(rpc)
	})
	if err != nil {
		return err
	}
	var piped []*raft.AppendEntriesRequest
	for i := range count {
		if _, err := a.askStamped(b, request(count+i)); err != nil {
			return err
		}
		piped = append(piped, request(2*count+i))
	}
	if err := a.pipeStamped(b, piped, nil); err != nil {
		return err
	}
	if err := a.askEachKind(b, 3*count, func(any) {}); err != nil {
		return err
	}
	return later.run()
}

// heldTerm is the term of the requests that the kit does not answer at once.
const heldTerm = 1

// A holding has a node a that sends to b, and a third node c. b passes requests of heldTerm to held.
type holding struct {
	*lab
	a, b, c *node
	held    chan raft.RPC
}

func (l *lab) newHolding() (h holding, err error) {
	h = holding{lab: l, held: make(chan raft.RPC, 100)}
	held := h.held
	handle := func(rpc raft.RPC) {
		if termOf(rpc.Command) == heldTerm {
			held <- rpc
		} else {
			l.answerStamped(rpc)
		}
	}
	if h.a, h.b, err = l.pair(handle); err != nil {
		return h, err
	}
	h.b.SetHeartbeatHandler(l.recovering(handle))
	h.c, err = l.node("c", l.answerStamped)
	return h, err
}

// during calls send, and passes the request like req to check before it answers it. It ignores the
// result of send from then on, since the request may time out while it is held.
func (h holding) during(req any, send func() error, check func(raft.RPC) error) error {
	sent := make(chan error, 1)
	go func() { sent <- send() }()
	for {
		select {
		case rpc := <-h.held:
			if reflect.TypeOf(rpc.Command) != reflect.TypeOf(req) { // a wrapper may ask something first
				h.answerStamped(rpc)
				continue
			}
			err := check(rpc)
			respondStamped(rpc, heldTerm, err)
			<-sent //nolint:errcheck // it is the error that was just sent back
			return err
		case err := <-sent:
			return errors.Join(err, errors.New("the request was not delivered"))
		case <-h.over:
			return errHangs
		}
	}
}

// others sends requests that Raft may send while one from a to b is unanswered. They may fail.
func (h holding) others() {
	var all sync.WaitGroup
	all.Go(func() { _ = h.c.askEachKind(h.b, 10, func(any) {}) })
	all.Go(func() { _, _ = h.a.askStamped(h.c, stampedSnapshot(20, 256<<10)) })
	for i, k := range stampedKinds(h.a.Transport) {
		if k.name != snapshotKind {
			_, _ = h.a.askStamped(h.b, k.request(uint64(30+i)))
		}
	}
	all.Wait()
}

func requestStable(l *lab) error {
	h, err := l.newHolding()
	if err != nil {
		return err
	}
	for _, k := range stampedKinds(h.a.Transport) {
		var others <-chan struct{}
		err := h.during(k.request(heldTerm), func() error {
			_, err := h.a.askStamped(h.b, k.request(heldTerm))
			return err
		}, func(rpc raft.RPC) error {
			others = meanwhile(h.others)
			err := sameForRaft("unanswered request", rpc.Command, k.request(heldTerm))
			if req, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok && err == nil {
				_ = readStamped(req, rpc.Reader, nil) // the rule snapshot-stable is about that
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", k.name, err)
		}
		l.await(others)
	}
	if err := h.a.pipe(h.b, func(raft.AppendPipeline) error { return nil }); err != nil || l.lacks.Load() {
		return err
	}
	return h.during(new(raft.AppendEntriesRequest), func() error {
		return h.a.pipeStamped(h.b, []*raft.AppendEntriesRequest{stampedEntries(heldTerm, 100), stampedEntries(2, 100), stampedEntries(3, 100)}, nil)
	}, func(rpc raft.RPC) error {
		time.Sleep(5 * readAhead)
		return sameForRaft("unanswered pipelined request", rpc.Command, stampedEntries(heldTerm, 100))
	})
}

func snapshotStable(l *lab) error {
	const size = 1 << 20
	h, err := l.newHolding()
	if err != nil {
		return err
	}
	return l.retry(func() error {
		var others <-chan struct{}
		err := h.during(new(raft.InstallSnapshotRequest), func() error {
			_, err := h.a.askStamped(h.b, stampedSnapshot(heldTerm, size))
			return err
		}, func(rpc raft.RPC) error {
			return readStamped(stampedSnapshot(heldTerm, size), rpc.Reader, func() {
				if others == nil {
					others = meanwhile(h.others)
				}
				time.Sleep(readAhead)
			})
		})
		if others != nil {
			l.await(others)
		}
		return err
	})
}

func messagesStable(l *lab) error {
	var later rechecks
	a, b, err := l.pair(func(rpc raft.RPC) {
		if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok { // entries have a rule of their own
			later.add(unchanged("an answered request", []any{&req.RPCHeader, &req.Term, &req.PrevLogEntry}))
		} else {
			later.add(unchanged("an answered request", rpc.Command))
		}
		l.answerStamped(rpc)
	})
	if err != nil {
		return err
	}
	keep := func(resp any) { later.add(unchanged("a response", resp)) }
	var piped []*raft.AppendEntriesRequest
	for i := range uint64(10) {
		if err := a.askEachKind(b, 10*(i+1), keep); err != nil {
			return err
		}
		piped = append(piped, stampedEntries(200+i, 100))
	}
	if err := a.pipeStamped(b, piped, func(f raft.AppendFuture) { keep(f.Response()) }); err != nil {
		return err
	}
	return later.run()
}
