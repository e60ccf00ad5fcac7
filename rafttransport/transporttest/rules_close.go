package transporttest

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// reopenRule comes first, because every check opens and closes nodes. If it hangs, the other
// rules are not checked.
const reopenRule = "reopen"

func reopenRules() []Rule {
	return []Rule{{Name: reopenRule, Description: "Close returns, and releases the address for the next Open", Reason: "A node calls Open several times while it starts.", Source: promised, check: reopen}}
}

// reopen closes two nodes that are connected, and opens one of them again.
func reopen(l *lab) error {
	a, b, err := l.pair(answer)
	if err != nil {
		return err
	}
	asked := make(chan struct{})
	go func() {
		defer close(asked)
		_ = a.ask(b, new(raft.RequestVoteRequest), new(raft.RequestVoteResponse), nil) // other rules check it
	}()
	select {
	case <-asked:
	case <-time.After(l.patience / 4):
	}
	stopped := make(chan error, 1)
	go func() { stopped <- a.stop() }()
	if err := errors.Join(b.stop(), <-stopped); err != nil {
		return err
	}
	_, err = l.start(b.config, nil)
	return err
}

// closeRules are advice: Raft closes a transport only after its own goroutines have ended.
func closeRules() []Rule {
	return []Rule{
		{Name: "close-twice", Description: "Close can be called twice", Reason: "Raft closes the transport when it shuts down, and so does the program.", Source: promised, check: closeTwice},
		{Name: "after-close", Description: "requests after Close fail", Reason: "A node that has shut down must send nothing.", Source: promised, check: afterClose},
		{Name: "close-calls", Description: "Close aborts this node's pending requests", Reason: "A node must shut down promptly.", Source: promised, check: closeEnds(func(a, b *node) (first, second *node) { return a, b })},
		{Name: "close-callers", Description: "Close aborts other nodes' pending requests to this node", Reason: "Its peers would wait for their timeouts.", Source: promised, check: closeEnds(func(a, b *node) (first, second *node) { return b, a })},
		{Name: "close-pipeline", Description: "Close fails unanswered pipelined requests", Reason: "A caller that waits for the future would never return.", Source: promised, optional: true, check: closePipeline},
		{Name: "close-consumer", Description: "Close leaves the Consumer channel open; a Raft that still runs would spin on a closed one", Reason: "Raft does not check whether the channel is closed.", Source: promised, check: closeConsumer},
		{Name: "close-goroutines", Description: "Close leaves no goroutines running", Reason: "A program may open and close many nodes.", Source: promised, check: closeGoroutines},
	}
}

func closeTwice(l *lab) error {
	a, err := l.node("a", nil)
	if err != nil {
		return err
	}
	return errors.Join(a.Close(), a.Close())
}

func afterClose(l *lab) error {
	a, b, err := l.pair(answer)
	if err != nil {
		return err
	}
	if err := errors.Join(a.pipe(b, pipelineOne), a.Close()); err != nil {
		return err
	}
	return wantUnreachable(a, b, b.id)
}

// closeEnds closes the two nodes while one waits for the other in every way. The
// snapshot is one whose deadline is far off, however a transport scales it.
func closeEnds(order func(a, b *node) (first, second *node)) func(*lab) error {
	return func(l *lab) error {
		a, b, err := l.pair(unanswered)
		if err != nil {
			return err
		}
		const huge = 1 << 40
		results := make(chan error, 2)
		go func() {
			results <- a.ask(b, &raft.InstallSnapshotRequest{Size: huge}, new(raft.InstallSnapshotResponse), &tape{end: huge})
		}()
		go func() {
			results <- a.ask(b, new(raft.RequestVoteRequest), new(raft.RequestVoteResponse), nil)
		}()
		l.poll(func() bool { return len(b.requests()) == cap(results) })
		first, second := order(a, b)
		if err := first.stop(); err != nil {
			return err
		}
		for range cap(results) {
			if err := <-results; err == nil {
				return errors.New("got no error for an unanswered request")
			}
		}
		return second.stop()
	}
}

// closePipeline waits for the future itself. Raft does not: it waits for what is handed
// back, until it closes the pipeline.
func closePipeline(l *lab) error {
	a, b, err := l.pair(unanswered)
	if err != nil {
		return err
	}
	return a.pipe(b, func(p raft.AppendPipeline) error {
		f, err := p.AppendEntries(numbered(1), new(raft.AppendEntriesResponse))
		if err != nil {
			return err
		}
		if err := a.stop(); err != nil {
			return err
		}
		if f.Error() == nil {
			return errors.New("got no error for an unanswered request")
		}
		return nil
	})
}

func closeConsumer(l *lab) error {
	a, err := l.node("a", nil)
	if err != nil {
		return err
	}
	if err := a.Close(); err != nil {
		return err
	}
	select {
	case rpc, open := <-a.rpcs:
		return fmt.Errorf("received %+v from Consumer (channel open: %t)", rpc, open)
	default:
		return nil
	}
}

// closeGoroutines uses whatever may start one.
func closeGoroutines(l *lab) error {
	var err error
	own := track(func() {
		var a, b *node
		if a, b, err = l.pair(answer); err != nil {
			return
		}
		b.SetHeartbeatHandler(answerBeat)
		err = errors.Join(a.ask(b, beat(), new(raft.AppendEntriesResponse), nil), a.pipe(b, pipelineOne))
		for _, e := range exchangesOf(a.Transport) {
			err = errors.Join(err, a.ask(b, filled(e.req), e.resp, nil))
		}
		if p, failed := a.AppendEntriesPipeline(b.id, b.LocalAddr()); failed == nil {
			defer p.Close() //nolint:errcheck // its transport is closed
		}
		err = errors.Join(err, a.stop(), b.stop())
	})
	if err != nil {
		return err
	}
	// A goroutine may have done its work and not have ended yet.
	const longest = 10 * time.Second
	for pause := time.Millisecond; pause < longest; pause *= 2 {
		if own.stacks() == "" {
			return nil
		}
		time.Sleep(pause)
	}
	return fmt.Errorf("goroutines are still running after Close:\n%s", own.stacks())
}
