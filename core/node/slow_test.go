package node

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node/internal/raftguard"
	"github.com/forkbikash/keyval/core/tick"
)

// lateLink is a transport with notices, whose pipelines to n1 deliver everything late. Heartbeats
// arrive on time, as they do alongside a congested connection.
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
					for written := time.Now(); follower.Get([]byte("k")).Value.String() != value; time.Sleep(20 * time.Millisecond) {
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
	mu := reflect.ValueOf(n.State()).Elem().FieldByName("mu").Addr()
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
		synctest.Sleep(3 * time.Second)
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

// disk is a store whose writes take a time that can change, also while they wait.
type disk struct {
	Store
	delay atomic.Int64
}

func (d *disk) sync() {
	for began := time.Now(); time.Since(began) < time.Duration(d.delay.Load()); {
		time.Sleep(10 * time.Millisecond)
	}
}

func (d *disk) StoreLogs(logs []*raft.Log) error {
	d.sync()
	return d.Store.StoreLogs(logs)
}

func (d *disk) SetUint64(key []byte, value uint64) error {
	d.sync()
	return d.Store.SetUint64(key, value)
}

// setSync sets how long the writes of nodes from clusterOnDisks take.
func setSync(delay time.Duration, nodes ...*testNode) {
	for _, n := range nodes {
		n.cfg.Store.(*disk).delay.Store(int64(delay))
	}
}

// heartbeatLink passes heartbeats around the queue of requests, as network transports do. It ignores
// partitions.
type heartbeatLink struct {
	*raft.InmemTransport
	handlers *sync.Map // by address
}

func (l heartbeatLink) SetHeartbeatHandler(handle func(raft.RPC)) {
	l.handlers.Store(l.LocalAddr(), handle)
}

func (l heartbeatLink) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	handle, ok := l.handlers.Load(target)
	if !ok || !raftguard.IsHeartbeat(args) {
		return l.InmemTransport.AppendEntries(id, target, args, resp)
	}
	time.Sleep(time.Millisecond)
	answer := make(chan raft.RPCResponse, 1)
	handle.(func(raft.RPC))(raft.RPC{Command: args, RespChan: answer})
	select {
	case a := <-answer:
		*resp = *a.Response.(*raft.AppendEntriesResponse)
		return a.Error
	case <-time.After(time.Second):
		return errors.New("timed out")
	}
}

// AppendEntriesPipeline is unsupported, because raft.InmemTransport's pipeline waits under a mutex,
// which stops virtual time.
func (heartbeatLink) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// clusterOnDisks starts a cluster that n0 leads, on disks that can become slow. The caller must make
// them fast again.
func (net *network) clusterOnDisks(size int, with ...func(*Config)) (nodes []*testNode) {
	net.t.Helper()
	handlers := new(sync.Map)
	net.wrap = func(l raft.LoopbackTransport) raft.Transport {
		return heartbeatLink{l.(*raft.InmemTransport), handlers}
	}
	for i := range size {
		cfg := net.config(fmt.Sprintf("n%d", i))
		cfg.Store, cfg.Bootstrap = &disk{Store: cfg.Store}, i == 0
		for _, change := range with {
			change(&cfg)
		}
		if cfg.Bootstrap {
			nodes = append(nodes, net.start(cfg))
		} else {
			nodes = append(nodes, net.join(cfg))
		}
	}
	return nodes
}

// repeat calls do at the given interval, with that interval as its timeout, until stop is called.
func (net *network) repeat(interval time.Duration, do func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(net.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for tick.Sleep(ctx, interval) {
			running.Go(func() {
				short, cancel := context.WithTimeout(ctx, interval)
				defer cancel()
				do(short)
			})
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

func (net *network) keepWritingTo(n *testNode) (stop func()) {
	return net.repeat(200*time.Millisecond, func(ctx context.Context) {
		_, _ = n.Propose(ctx, command.Write(command.Put([]byte("other"), nil)))
	})
}

// A lease that is renewed on time outlives slow disks, and expires within its TTL once the renewals
// have stopped and the disks have recovered.
func TestLeaseSurvivesSlowDisks(t *testing.T) {
	for _, logged := range []bool{false, true} {
		t.Run(fmt.Sprint("logged=", logged), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				const ttl = 2 * time.Second
				nodes := net.clusterOnDisks(3)
				leader := net.leader()
				id := net.grant(leader, ttl)
				setSync(4*time.Second, nodes...)
				stopWriting := net.keepWritingTo(leader)
				var sent, answered atomic.Int32
				stopRenewing := net.repeat(ttl/3, func(ctx context.Context) {
					renewal := command.KeepLease(id)
					if logged {
						renewal.IdempotencyKey = fmt.Append(nil, sent.Add(1))
					}
					if r, err := leader.Propose(ctx, renewal); err == nil && r.Err == nil {
						answered.Add(1)
					}
				})
				time.Sleep(30 * time.Second)
				setSync(0, nodes...)
				if !logged && answered.Load() == 0 {
					t.Error("no renewal was answered while the disks were slow")
				}
				time.Sleep(2 * ttl)
				stopRenewing()
				stopWriting()
				if !net.leader().Get([]byte("k")).Found {
					t.Fatal("the lease has expired")
				}
				if got := net.lasts(time.Now()); got > ttl+time.Second/2 {
					t.Errorf("it lasted another %v, want about %v", got, ttl)
				}
			})
		})
	}
}

// A stall of the log does not count against a lease, whose renewals may be queued behind others.
func TestStalledLogStopsTheLeaseClock(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		const ttl = 3 * time.Second
		n := net.clusterOnDisks(1)[0]
		net.grant(net.leader(), ttl)
		setSync(time.Hour, n)
		stop := net.keepWritingTo(n)
		time.Sleep(time.Minute)
		stop()
		setSync(0, n)
		if got := net.lasts(time.Now()); got < ttl-time.Second || got > ttl {
			t.Errorf("it lasted %v after the stall, want almost %v", got, ttl)
		}
	})
}

// distant is a transport whose requests take a time that can change.
type distant struct {
	slowLink
	delay *atomic.Int64
}

func (d distant) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	time.Sleep(time.Duration(d.delay.Load()))
	return d.LoopbackTransport.AppendEntries(id, target, args, resp)
}

// A renewal that arrives at the last moment counts, although the quorum confirms the leader after
// the deadline, and even if the client gives up before that.
func TestRenewalAtTheLastMoment(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		const ttl = 2 * time.Second
		delay := new(atomic.Int64)
		net.wrap = func(l raft.LoopbackTransport) raft.Transport { return distant{slowLink{l}, delay} }
		net.cluster(3)
		leader := net.leader()
		id := net.grant(leader, ttl)
		delay.Store(int64(250 * time.Millisecond))
		net.apply(leader, command.KeepLease(id))
		time.Sleep(ttl - time.Millisecond)
		net.apply(leader, command.KeepLease(id))
		time.Sleep(ttl - time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		if _, err := leader.Propose(ctx, command.KeepLease(id)); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("got %v, want %v", err, context.DeadlineExceeded)
		}
		time.Sleep(ttl / 2)
		net.apply(leader, command.KeepLease(id))

		batch := []*pb.Command{command.KeepLease(net.apply(leader, command.GrantLease(time.Hour)).ID), command.KeepLease(id)}
		net.apply(leader, command.KeepLease(id))
		time.Sleep(ttl - time.Millisecond)
		if results, err := leader.ProposeAll(t.Context(), batch); err != nil || results[1].Err != nil {
			t.Errorf("in a batch: got %+v, %v", results, err)
		}
	})
}
