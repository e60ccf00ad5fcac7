package transporttest

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// lateRules answer a request after its sender has given up. If that response answers a later
// request, a leader counts entries that were not stored, or a candidate a vote that was not cast.
func lateRules() []Rule {
	return []Rule{
		{Name: "after-deadline", Description: "requests that follow a timeout get their own responses, and the late response is dropped", Source: "replication.go:replicateTo", waits: true, check: afterDeadline},
		{Name: "pipeline-after-deadline", Description: "requests that follow a pipeline that timed out or was closed get their own responses", Source: "replication.go:replicate", waits: true, optional: true, check: pipelineAfterDeadline},
	}
}

// A lateCase gives up on a request, and sends others.
type lateCase struct {
	name string

	// abandon sends requests of heldTerm, and returns when it has given up. It may add checks
	// that run after the late response. arrived is closed when b holds a request.
	abandon func(a, b *node, arrived <-chan struct{}, later *rechecks) error

	// next sends a stamped request.
	next func(a, b *node, term uint64) error

	// repeats is how often next is called after the late response.
	repeats uint64

	// unread leaves a snapshot unread until the late response.
	unread bool
}

// A late response may wait in a pool until all other slots have been used. A snapshot or a
// pipeline may take a new connection, so there are fewer of those.
const (
	laterCalls       = 260
	laterConnections = 20
)

func askKind(k kind) func(a, b *node, term uint64) error {
	return func(a, b *node, term uint64) error {
		_, err := a.askStamped(b, k.request(term))
		return err
	}
}

func afterDeadline(l *lab) error {
	probe, err := l.node("a", nil)
	if err != nil {
		return err
	}
	var cases []lateCase
	for _, k := range stampedKinds(probe.Transport) {
		c := lateCase{name: k.name, next: askKind(k), repeats: laterCalls, abandon: func(a, b *node, _ <-chan struct{}, later *rechecks) error {
			resp, err := a.askStamped(b, k.request(heldTerm))
			if err == nil {
				return errors.New("got no error for an unanswered request")
			}
			later.add(unchanged("the response of a failed call, which Raft reuses,", resp))
			return nil
		}}
		if k.name == snapshotKind {
			c.repeats = laterConnections
			cases = append(cases, c)
			c.name, c.unread = "unread snapshot", true
		}
		cases = append(cases, c)
	}
	return l.checkLate(cases)
}

func pipelineAfterDeadline(l *lab) error {
	if !l.pipelines() {
		l.lacks.Store(true)
		return nil
	}
	timesOut := func(a, b *node, _ <-chan struct{}, _ *rechecks) error {
		return a.pipe(b, func(p raft.AppendPipeline) error { return l.pipelineFails(p, func() error { return nil }) })
	}
	closes := func(a, b *node, arrived <-chan struct{}, _ *rechecks) error {
		return a.pipe(b, func(p raft.AppendPipeline) error {
			_, err := p.AppendEntries(numbered(1), new(raft.AppendEntriesResponse))
			if err == nil {
				l.await(arrived)
			}
			return err
		})
	}
	call := askKind(kind{request: func(term uint64) any { return stampedEntries(term, 100) }})
	pipeline := func(a, b *node, term uint64) error {
		var reqs []*raft.AppendEntriesRequest
		for i := range uint64(laterCalls / laterConnections) {
			reqs = append(reqs, stampedEntries(term+1000*i, 100))
		}
		return a.pipeStamped(b, reqs, nil)
	}
	return l.checkLate([]lateCase{
		{name: "a call after a timeout", abandon: timesOut, next: call, repeats: laterCalls},
		{name: "a pipeline after a timeout", abandon: timesOut, next: pipeline, repeats: laterConnections},
		{name: "a call after Close", abandon: closes, next: call, repeats: laterCalls},
		{name: "a pipeline after Close", abandon: closes, next: pipeline, repeats: laterConnections},
	})
}

// checkLate checks all cases at once, so that their timeouts overlap. Each has its own nodes.
func (l *lab) checkLate(cases []lateCase) error {
	errs := make([]error, len(cases))
	var all sync.WaitGroup
	for i, c := range cases {
		all.Go(func() {
			defer l.recoverPanic()
			if err := c.check(l); err != nil {
				errs[i] = fmt.Errorf("%s: %w", c.name, err)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// A lateResponder holds requests until release is closed.
type lateResponder struct {
	*lab
	unread  bool
	arrived chan struct{} // closed at the first request
	once    sync.Once
	release chan struct{}
}

func (r *lateResponder) hold(rpc raft.RPC) {
	same := unchanged("a request that timed out before it was answered", rpc.Command)
	read := func() {
		if rpc.Reader != nil {
			_ = r.note(readStamped(stampedSnapshot(heldTerm, stampedSnapshotSize), rpc.Reader, nil)) // it may fail by now
		}
	}
	r.once.Do(func() { close(r.arrived) })
	go func() {
		if !r.unread {
			read()
		}
		r.await(r.release)
		if r.unread {
			read()
		}
		_ = r.note(same())
		respondStamped(rpc, heldTerm, nil)
	}()
}

// check sends the late response while the next request waits for its own, and more requests after that.
func (c lateCase) check(l *lab) error {
	const nextTerm = 100
	late := &lateResponder{lab: l, unread: c.unread, arrived: make(chan struct{}), release: make(chan struct{})}
	release := sync.OnceFunc(func() { close(late.release) })
	handle := func(rpc raft.RPC) {
		switch termOf(rpc.Command) {
		case heldTerm:
			late.hold(rpc)
			return
		case nextTerm:
			release()
			time.Sleep(5 * readAhead) // lets the late response arrive first
		}
		l.answerStamped(rpc)
	}
	a, b, err := l.pair(handle)
	if err != nil {
		return err
	}
	b.SetHeartbeatHandler(l.recovering(handle))
	if err := l.retry(func() error { return c.next(a, b, nextTerm-1) }); err != nil {
		return err
	}
	var later rechecks
	abandoned := make(chan error, 1)
	go func() { abandoned <- c.abandon(a, b, late.arrived, &later) }()
	select {
	case err := <-abandoned:
		if err != nil {
			return err
		}
	case <-time.After(l.patience * 9 / 10):
		l.skip(errNoTimeout)
		return nil
	}
	select {
	case <-late.arrived:
	case <-time.After(l.patience / 20):
		l.skip(errNotDelivered)
		return nil
	}
	// The next request may queue behind the unanswered one, and may fail.
	next := meanwhile(func() { _ = c.next(a, b, nextTerm) })
	release()
	l.await(next)
	for term := uint64(nextTerm + 1); term <= nextTerm+c.repeats && l.mixedUp.Load() == nil; term++ {
		if err := l.retry(func() error { return c.next(a, b, term) }); err != nil {
			return fmt.Errorf("after the late response: %w", err)
		}
	}
	return later.run()
}
