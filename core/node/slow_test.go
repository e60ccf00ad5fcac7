package node

import (
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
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

// lockState holds the lock of a node's state, as a large entry does while it is applied.
func lockState(n *testNode) (unlock func()) {
	mu := reflect.ValueOf(n.state()).Elem().FieldByName("mu").Addr()
	lock := reflect.NewAt(mu.Type().Elem(), mu.UnsafePointer()).Interface().(sync.Locker)
	lock.Lock()
	return lock.Unlock
}

// Neither end of a heartbeat, a commit or a pre-vote waits for the state's lock.
func TestRaftDoesNotWaitForTheState(t *testing.T) {
	blocked := time.After(time.Minute) // real time: virtual time stops while a goroutine waits for a mutex
	bubble(t, func(t *testing.T, net *network) {
		nodes, leader := net.cluster(3), net.leader()
		follower, term := nodes[1], leader.Term()
		time.Sleep(3 * time.Second)
		synctest.Wait()
		for _, n := range nodes {
			defer lockState(n)()
		}
		send := func(request *raft.AppendEntriesRequest) error {
			return leader.raft.Transport.AppendEntries(follower.raftID(), follower.trans.LocalAddr(), request, new(raft.AppendEntriesResponse))
		}
		commits := commitBroadcaster{term: term, header: leader.raft.Header()}
		for what, do := range map[string]func() error{
			"a heartbeat": func() error { return send(&raft.AppendEntriesRequest{RPCHeader: commits.header, Term: term}) },
			"a commit":    func() error { return send(commits.request(leader.raft.CommitIndex())) },
			"a pre-vote":  func() error { follower.yields(); return nil },
		} {
			done := make(chan error, 1)
			go func() { done <- do() }()
			select {
			case err := <-done:
				if err != nil {
					t.Errorf("%s: %v", what, err)
				}
			case <-blocked:
				t.Fatalf("%s waits for the state's lock", what)
			}
		}
	})
}
