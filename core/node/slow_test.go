package node

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// lateLink is a transport with notices, whose pipelines to n1 deliver everything late. Heartbeats
// pass on time, as they do beside a connection that is congested.
type lateLink struct {
	raft.LoopbackTransport
	delay *atomic.Int64
}

func (l lateLink) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if id != "n1" {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	p := &latePipeline{
		delay: l.delay, queue: make(chan lateRequest, 1024),
		answers: make(chan raft.AppendFuture, 1024), closed: make(chan struct{}),
	}
	go p.deliver(func(r lateRequest) error { return l.AppendEntries(id, target, r.args, r.resp) })
	return p, nil
}

type lateRequest struct {
	doneFuture
	due    time.Time
	notice bool
}

type latePipeline struct {
	delay   *atomic.Int64
	queue   chan lateRequest
	answers chan raft.AppendFuture
	closed  chan struct{}
}

func (p *latePipeline) deliver(send func(lateRequest) error) {
	for {
		var r lateRequest
		select {
		case r = <-p.queue:
		case <-p.closed:
			return
		}
		select {
		case <-time.After(time.Until(r.due)):
		case <-p.closed:
			return
		}
		if send(r) != nil || !r.notice {
			p.answers <- r.doneFuture
		}
	}
}

func (p *latePipeline) add(f doneFuture, notice bool) {
	p.queue <- lateRequest{f, time.Now().Add(time.Duration(p.delay.Load())), notice}
}

func (p *latePipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.add(doneFuture{args, resp}, false)
	return doneFuture{args, resp}, nil
}

func (p *latePipeline) Notify(args *raft.AppendEntriesRequest) bool {
	p.add(doneFuture{args, new(raft.AppendEntriesResponse)}, true)
	return true
}

func (p *latePipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

func (p *latePipeline) Close() error {
	close(p.closed)
	return nil
}

// A follower's age includes the time that the leader's requests took to arrive, from the moment
// that the link becomes slow.
func TestAgeOnALateLink(t *testing.T) {
	for _, delay := range []time.Duration{700 * time.Millisecond, 2500 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				late := new(atomic.Int64)
				net.wrap = func(l raft.LoopbackTransport) raft.Transport { return lateLink{l, late} }
				follower, leader := net.cluster(3)[1], net.leader()
				follower.MarkCatchUp(0)
				time.Sleep(3 * time.Second)
				late.Store(int64(delay))
				for i := range 4 {
					value := fmt.Sprint(i)
					net.put(leader, "k", value)
					for written := time.Now(); string(follower.Get([]byte("k")).Value) != value; time.Sleep(20 * time.Millisecond) {
						if age, err := follower.read(t, time.Second, ReadOptions{}); err != nil || age < time.Since(written) {
							t.Fatalf("the state lacks a write of %v ago, and its age is %v (%v)", time.Since(written), age, err)
						}
					}
					time.Sleep(2 * time.Second)
				}
				if _, err := follower.read(t, time.Second, ReadOptions{MaxStale: delay + 300*time.Millisecond}); err != nil {
					t.Errorf("a read that allows for the delay: %v", err)
				}
				late.Store(0)
				time.Sleep(delay + time.Second)
				if _, err := follower.read(t, time.Second, ReadOptions{MaxStale: 300 * time.Millisecond}); err != nil {
					t.Errorf("once the link has recovered: %v", err)
				}
			})
		})
	}
}
