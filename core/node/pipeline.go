package node

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/node/internal/peers"
	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/rafttransport"
)

// AppendEntriesPipeline implements raft.Transport.
func (t memberTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := t.Transport.AppendEntriesPipeline(id, t.node.addressOf(id, target))
	if err != nil {
		return nil, err
	}
	return t.node.newPipeline(id, t.node.Term(), inner), nil
}

// pipeline is to a transport's pipeline what memberTransport is to the transport.
type pipeline struct {
	inner    raft.AppendPipeline
	notifier rafttransport.Notifier // inner, if it can send notices
	node     *Node
	id       raft.ServerID
	term     uint64
	answers  <-chan raft.AppendFuture
	close    func() error
}

func (n *Node) newPipeline(id raft.ServerID, term uint64, inner raft.AppendPipeline) *pipeline {
	p := &pipeline{inner: inner, node: n, id: id, term: term, answers: inner.Consumer()}
	p.notifier, _ = inner.(rafttransport.Notifier)
	closed := make(chan struct{})
	p.close = sync.OnceValue(func() error {
		n.pipelines.remove(p)
		n.peers.NoteDrop(id, term, time.Now()) // a failure is the usual reason
		close(closed)
		return inner.Close()
	})
	if n.cfg.OnStored != nil {
		observed := make(chan raft.AppendFuture)
		p.answers = observed
		go p.observe(observed, closed)
	}
	n.pipelines.add(p)
	return p
}

// observe reports the member's acknowledgements before Raft sees them.
func (p *pipeline) observe(to chan<- raft.AppendFuture, closed <-chan struct{}) {
	for {
		select {
		case f, open := <-p.inner.Consumer():
			if !open { // some transports close the channel on Close
				return
			}
			if f.Error() == nil && f.Response().Success {
				p.node.reportStored(p.id, f.Request())
			}
			select {
			case to <- f:
			case <-closed:
				return
			}
		case <-closed:
			return
		}
	}
}

// AppendEntries implements raft.AppendPipeline. It sends a request without entries as a notice: Raft
// repeats one every CommitTimeout, and learns nothing from the response that heartbeats do not tell it.
// A notice has no future, which Raft ignores anyway (pipelineSend in its replication.go).
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	n, bytes := p.node, payloadBytes(args)
	n.raft.Stamp(p.id, args)
	if len(args.Entries) == 0 && p.notifier != nil && p.notifier.Notify(args) {
		return nil, nil
	}
	n.peers.NoteRequest(p.id, args, bytes)
	n.peers.Count(p.id, peers.Traffic{Sent: bytes})
	return p.inner.AppendEntries(args, resp)
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error { return p.close() }

// pipelines holds the open pipelines.
type pipelines struct {
	mu   sync.Mutex
	open []*pipeline // oldest first; its elements are never overwritten
}

func (all *pipelines) add(p *pipeline) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.open = append(all.open, p)
}

func (all *pipelines) remove(p *pipeline) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.open = slices.DeleteFunc(slices.Clone(all.open), func(open *pipeline) bool { return open == p })
}

func (all *pipelines) list() []*pipeline {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.open
}

// notify reports whether it has sent args to id as a notice.
func (all *pipelines) notify(id raft.ServerID, args *raft.AppendEntriesRequest) bool {
	for _, p := range slices.Backward(all.list()) {
		if p.id == id {
			return p.notifier != nil && p.notifier.Notify(args)
		}
	}
	return false
}

// closePipelines is called when leadership has ended. It closes the pipelines that Raft has not
// closed a heartbeat timeout later, unless they serve a new term. Raft closes one only after its last
// request is sent, which on a thin link can take minutes.
func (n *Node) closePipelines() {
	if !tick.Sleep(n.ctx, n.cfg.Timing.HeartbeatTimeout) {
		return
	}
	for _, p := range n.pipelines.list() {
		if p.term != n.Term() || n.raft.State() != raft.Leader {
			_ = p.Close() // Raft reports the failed request
		}
	}
}
