package transporttest

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// pipelineRules do not apply to a transport that reports that it has no pipelines.
func pipelineRules() []Rule {
	const decodes = "replication.go:pipelineDecode"
	return []Rule{
		{Name: "pipeline", Description: "opening a pipeline succeeds or returns raft.ErrPipelineReplicationNotSupported, unwrapped", Reason: "Raft compares the error with ==. Without a pipeline it waits for each response, which is slower over long distances.", Source: promised, check: pipelineOpens},
		{Name: "pipeline-order", Description: "pipelined requests are delivered and answered in the order they were sent, and report their start time", Reason: "A follower rejects entries that arrive early, and the pipeline ends.", Source: promised, optional: true, check: pipelineOrder},
		{Name: "pipeline-answers", Description: "each pipelined response comes back once, with its request", Reason: "The leader counts the entries of a future's request as stored.", Source: decodes, optional: true, check: pipelineAnswers},
		{Name: "pipeline-error", Description: "a pipelined request's future returns a remote error, and an error if the peer stops", Reason: "A caller that waits for the future must learn that it has failed.", Source: promised, optional: true, check: pipelineError},
		{Name: "pipeline-bounded", Description: "a pipeline blocks the sender before 4096 requests are unanswered", Reason: "The leader would keep a slow follower's whole backlog in memory.", Source: promised, optional: true, check: pipelineBounded},
		{Name: "pipeline-deserted", Description: "a sender can send 8 more requests after Raft has stopped reading a pipeline's responses", Reason: "Raft stops reading at the first rejection while it still sends, and would deadlock.", Source: "replication.go:pipelineReplicate", optional: true, check: pipelineDeserted(8)},
		{Name: "pipeline-unread", Description: "a sender never blocks because a pipeline's responses are not being read", Reason: "Raft sets no limit on how many more requests it sends.", Source: promised, optional: true, check: pipelineDeserted(manyRequests)},
		{Name: "pipeline-close", Description: "closing a pipeline unblocks its sender", Reason: "A blocked sender would keep a node from shutting down.", Source: promised, optional: true, check: pipelineClose},
		{Name: "pipeline-peer-gone", Description: "a pipeline to a node that stops fails, and reports no success", Reason: "Raft reads only a future's response, not its error.", Source: decodes, optional: true, check: pipelinePeerGone},
		{Name: "pipeline-deadline", Description: "a pipeline whose requests are not answered fails within a minute, and reports no success", Reason: "Raft has no timeouts of its own, and would never replace the pipeline.", Source: decodes, waits: true, optional: true, check: pipelineDeadline},
	}
}

// pipe opens a pipeline, hands it to do and closes it. It does nothing if the transport
// has no pipelines.
func (n *node) pipe(to *node, do func(raft.AppendPipeline) error) error {
	p, err := n.AppendEntriesPipeline(to.id, to.LocalAddr())
	if err == raft.ErrPipelineReplicationNotSupported { //nolint:errorlint // as Raft does
		n.lab.lacks.Store(true)
		return nil
	}
	if err != nil && !n.lab.pipelines() {
		n.lab.lacks.Store(true) // the rule pipeline is about that
		return nil
	}
	if err != nil {
		return fmt.Errorf("open a pipeline: %w", err)
	}
	err = do(p)
	if closing := p.Close(); !n.lab.ofRaft {
		err = errors.Join(err, closing)
	}
	return err
}

// pipelines reports whether a pipeline opens between two fresh nodes.
func (l *lab) pipelines() bool {
	a, b, err := l.pair(answer)
	if err != nil {
		return false
	}
	p, err := a.AppendEntriesPipeline(b.id, b.LocalAddr())
	if err == nil {
		err = p.Close()
	}
	return errors.Join(err, a.stop(), b.stop()) == nil
}

// pipelineOne sends a request and waits for its answer.
func pipelineOne(p raft.AppendPipeline) error {
	f, err := p.AppendEntries(filled(new(raft.AppendEntriesRequest)), new(raft.AppendEntriesResponse))
	if err != nil {
		return err
	}
	return f.Error()
}

// pipelineTo opens a pipeline for one request.
func pipelineTo(from *node, id raft.ServerID, addr raft.ServerAddress) error {
	p, err := from.AppendEntriesPipeline(id, addr)
	if err != nil {
		return err
	}
	return errors.Join(pipelineOne(p), p.Close())
}

func pipelineOpens(l *lab) error {
	a, b, err := l.pair(answer)
	if err != nil {
		return err
	}
	p, err := a.AppendEntriesPipeline(b.id, b.LocalAddr())
	switch {
	case err == raft.ErrPipelineReplicationNotSupported: //nolint:errorlint // as Raft does
		return nil
	case err != nil:
		return fmt.Errorf("got error %q, want none or exactly %q", err, raft.ErrPipelineReplicationNotSupported)
	}
	return errors.Join(pipelineOne(p), p.Close())
}

// numbered is a request that says which it is, and is no heartbeat.
func numbered(i uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: i, PrevLogTerm: 1, Entries: []*raft.Log{{Index: i + 1, Term: 1, Data: []byte("data")}}}
}

func answerNumber(rpc raft.RPC) {
	rpc.Respond(&raft.AppendEntriesResponse{LastLog: rpc.Command.(*raft.AppendEntriesRequest).PrevLogEntry, Success: true}, nil)
}

const manyRequests = 200

// pipeMany sends many requests while judge is given the answers one by one.
func pipeMany(a, b *node, judge func(i uint64, f raft.AppendFuture) error) error {
	return a.pipe(b, func(p raft.AppendPipeline) error {
		responses, failed := p.Consumer(), make(chan error, 1)
		go func() {
			for i := range uint64(manyRequests) {
				if _, err := p.AppendEntries(numbered(i+1), new(raft.AppendEntriesResponse)); err != nil {
					failed <- fmt.Errorf("request %d: %w", i+1, err)
					return
				}
			}
		}()
		for i := range uint64(manyRequests) {
			select {
			case f := <-responses:
				if err := judge(i+1, f); err != nil {
					return err
				}
			case err := <-failed:
				return err
			case <-a.lab.over: // the check has timed out
				return nil
			}
		}
		return nil
	})
}

func pipelineOrder(l *lab) error {
	a, b, err := l.pair(answerNumber)
	if err != nil {
		return err
	}
	began := time.Now()
	err = pipeMany(a, b, func(i uint64, f raft.AppendFuture) error {
		if got := f.Request().PrevLogEntry; got != i {
			return fmt.Errorf("request %d came back at position %d", got, i)
		}
		if at := f.Start(); at.Before(began) || at.After(time.Now()) {
			return fmt.Errorf("request %d has the wrong start time %v", i, at)
		}
		return f.Error()
	})
	if err != nil {
		return err
	}
	for i, req := range b.requests() {
		if got := req.(*raft.AppendEntriesRequest).PrevLogEntry; got != uint64(i)+1 {
			return fmt.Errorf("request %d was delivered at position %d", got, i+1)
		}
	}
	return nil
}

func pipelineAnswers(l *lab) error {
	a, b, err := l.pair(answerNumber)
	if err != nil {
		return err
	}
	seen := make(map[uint64]bool)
	return pipeMany(a, b, func(i uint64, f raft.AppendFuture) error {
		if err := f.Error(); err != nil {
			return err
		}
		req, resp := f.Request().PrevLogEntry, f.Response().LastLog
		if req != resp || seen[req] {
			return fmt.Errorf("future %d has request %d and response %d", i, req, resp)
		}
		seen[req] = true
		return nil
	})
}

func pipelineError(l *lab) error {
	const says = "not today"
	a, b, err := l.pair(refuse(says))
	if err != nil {
		return err
	}
	err = a.pipe(b, func(p raft.AppendPipeline) error {
		if err := pipelineOne(p); err == nil || !contains(err, says) {
			return fmt.Errorf("got %v, want an error with %q", err, says)
		}
		return nil
	})
	if err != nil {
		return err
	}
	gone, err := l.node("c", unanswered)
	if err != nil {
		return err
	}
	return a.pipe(gone, func(p raft.AppendPipeline) error {
		f, err := p.AppendEntries(numbered(1), new(raft.AppendEntriesResponse))
		if err = errors.Join(err, gone.stop()); err == nil && f.Error() == nil {
			err = errors.New("got no error for a request to a node that stopped")
		}
		return err
	})
}

// most is far more requests than a pipeline should ever keep in memory.
const most = 4096

// flood sends requests until one fails, there were that many, or stop is set. It
// counts those that were taken.
func flood(p raft.AppendPipeline, many int64, taken *atomic.Int64, stop *atomic.Bool) error {
	data := make([]byte, 16<<10) // fills what the system buffers
	for i := taken.Load() + 1; i <= many && !stop.Load(); i++ {
		req := numbered(uint64(i))
		req.Entries[0].Data = data
		if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
			return err
		}
		taken.Store(i)
	}
	return nil
}

// settled waits until n stops changing. On a busy machine it may give up too early, and
// find less than there would be.
func settled(n *atomic.Int64) int64 {
	const ticks, tick = 20, 10 * time.Millisecond
	before := int64(-1)
	for still := 0; still < ticks; still++ {
		if now := n.Load(); now != before {
			before, still = now, 0
		}
		time.Sleep(tick)
	}
	return before
}

// pipelineBounded counts what is taken before any answer is released: that makes
// room for more.
func pipelineBounded(l *lab) error {
	release := make(chan struct{})
	a, b, err := l.pair(func(rpc raft.RPC) {
		l.await(release)
		answerNumber(rpc)
	})
	if err != nil {
		return err
	}
	return a.pipe(b, func(p raft.AppendPipeline) error {
		var taken atomic.Int64
		var stop atomic.Bool
		sent := make(chan error, 1)
		go func() { sent <- flood(p, most, &taken, &stop) }()
		if n := settled(&taken); n == most {
			return fmt.Errorf("the pipeline accepted %d requests of 16 KiB without a response", n)
		}
		stop.Store(true)
		close(release)
		responses, over := p.Consumer(), false
		for answered := int64(0); !over || answered < taken.Load(); {
			select {
			case f := <-responses:
				answered++
				if err := f.Error(); err != nil {
					return fmt.Errorf("response %d: %w", answered, err)
				}
			case err := <-sent:
				if err != nil {
					return err
				}
				over = true
			case <-l.over: // the check has timed out
				return nil
			}
		}
		return nil
	})
}

// pipelineDeserted is what happens when Raft's reader of responses stops at one that is no
// success. The sender notices that only between requests, and even then may choose to send
// another, so a few more follow.
func pipelineDeserted(requests int64) func(*lab) error {
	return func(l *lab) error {
		a, b, err := l.pair(answerNumber)
		if err != nil {
			return err
		}
		return a.pipe(b, func(p raft.AppendPipeline) error {
			_ = flood(p, requests, new(atomic.Int64), new(atomic.Bool)) // it may fail, but not wait forever
			return nil
		})
	}
}

// unanswered drops a request.
func unanswered(raft.RPC) {}

func pipelineClose(l *lab) error {
	a, b, err := l.pair(unanswered)
	if err != nil {
		return err
	}
	return a.pipe(b, func(p raft.AppendPipeline) error {
		var taken atomic.Int64
		sent := make(chan error, 1)
		go func() { sent <- flood(p, most, &taken, new(atomic.Bool)) }()
		settled(&taken)
		if err := p.Close(); err != nil {
			return err
		}
		if err := <-sent; err == nil {
			return errors.New("a closed pipeline still accepts requests")
		}
		return nil
	})
}

func pipelinePeerGone(l *lab) error {
	a, b, err := l.pair(unanswered)
	if err != nil {
		return err
	}
	return a.pipe(b, func(p raft.AppendPipeline) error { return l.pipelineFails(p, b.stop) })
}

func pipelineDeadline(l *lab) error {
	a, b, err := l.pair(unanswered)
	if err != nil {
		return err
	}
	return a.pipe(b, func(p raft.AppendPipeline) error { return l.pipelineFails(p, func() error { return nil }) })
}

// pipelineFails sends a request that gets no answer, calls then, and waits as Raft does: it
// keeps sending until that fails or a future comes back, and reads only the future's response.
func (l *lab) pipelineFails(p raft.AppendPipeline, then func() error) error {
	const pause = time.Second
	responses := p.Consumer()
	if _, err := p.AppendEntries(numbered(1), new(raft.AppendEntriesResponse)); err != nil {
		return err
	}
	if err := then(); err != nil {
		return err
	}
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for i := uint64(2); ; i++ {
			select {
			case <-stop:
				return
			case <-time.After(pause):
			}
			if _, err := p.AppendEntries(numbered(i), new(raft.AppendEntriesResponse)); err != nil {
				return
			}
		}
	}()
	var err error
	select {
	case f := <-responses:
		if f.Response().Success {
			err = errors.New("the response reports success")
		}
	case <-stopped:
	case <-l.over: // the check hangs
	}
	close(stop)
	select { // Raft does not close a pipeline while it sends
	case <-stopped:
	case <-time.After(pause): // pipeline-deserted is about that
	}
	return err
}
