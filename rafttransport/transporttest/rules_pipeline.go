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
	return []Rule{
		{Name: "pipeline", Description: "opening a pipeline succeeds or returns raft.ErrPipelineReplicationNotSupported, unwrapped", Reason: "Raft compares the error with ==. Without a pipeline it waits for each response, which is slower over long distances.", Source: promised, check: pipelineOpens},
		{Name: "pipeline-error", Description: "a pipelined request's future returns a remote error, and an error if the peer stops", Reason: "A caller that waits for the future must learn that it has failed.", Source: promised, optional: true, check: pipelineError},
		{Name: "pipeline-bounded", Description: "a pipeline blocks the sender before 4096 requests are unanswered", Reason: "The leader would keep a slow follower's whole backlog in memory.", Source: promised, optional: true, check: pipelineBounded},
		{Name: "pipeline-deserted", Description: "a sender can send 8 more requests after Raft has stopped reading a pipeline's responses", Reason: "Raft stops reading at the first rejection while it still sends, and would deadlock.", Source: "replication.go:pipelineReplicate", optional: true, check: pipelineDeserted(8)},
		{Name: "pipeline-unread", Description: "a sender never blocks because a pipeline's responses are not being read", Reason: "Raft sets no limit on how many more requests it sends.", Source: promised, optional: true, check: pipelineDeserted(manyRequests)},
		{Name: "pipeline-close", Description: "closing a pipeline unblocks its sender", Reason: "A blocked sender would keep a node from shutting down.", Source: promised, optional: true, check: pipelineClose},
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
