package sim

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/rafttransport"
)

// inbound is the link over which a machine receives entries and snapshots.
type inbound struct {
	rate      atomic.Int64 // bytes per second; 0 for no limit
	snapshots atomic.Int64 // that have crossed it
}

// thin limits what a process sends to the rate of the receiver's link. It behaves as the TCP and gRPC
// transports do, and unlike a limit in memtransport: a transfer does not time out while it makes
// progress and does not delay heartbeats, and at most two requests wait for the receiver's disk.
type thin struct {
	rafttransport.Transport
	raft.WithPreVote
	watcher
	process *process
	trips   *sync.Map // the round trip of the last heartbeat, by server id
}

func (p *process) thin(t rafttransport.Transport) rafttransport.Transport {
	return thin{t, t.(raft.WithPreVote), watcher{t.(rafttransport.PeerWatcher), p}, p, new(sync.Map)}
}

// to returns a function that waits while bytes cross the link to id.
func (t thin) to(id raft.ServerID) func(bytes int) {
	link := &t.process.machine.sim.machine(string(id)).inbound
	return func(bytes int) { link.pass(t.process.ctx, bytes) }
}

func (in *inbound) pass(ctx context.Context, bytes int) {
	for rate := int(in.rate.Load()); rate > 0 && bytes > 0; rate = int(in.rate.Load()) {
		part := min(bytes, rate)
		if bytes -= part; !tick.Sleep(ctx, time.Duration(part)*time.Second/time.Duration(rate)) {
			return
		}
	}
}

func sizeOf(request *raft.AppendEntriesRequest) (bytes int) {
	for _, l := range request.Entries {
		bytes += 64 + len(l.Data)
	}
	return bytes
}

// AppendEntries implements raft.Transport.
func (t thin) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.process.route(target); err != nil {
		return err
	}
	if len(args.Entries) > 0 {
		t.to(id)(sizeOf(args))
	} else if args.PrevLogEntry == 0 {
		defer func(sent time.Time) { t.trips.Store(id, time.Since(sent)) }(time.Now())
	}
	return t.Transport.AppendEntries(id, target, args, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (t thin) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := t.process.route(target); err != nil {
		return err
	}
	return t.WithPreVote.RequestPreVote(id, target, args, resp)
}

// AppendEntriesPipeline implements raft.Transport.
func (t thin) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.Transport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	return newThinPipeline(p, t.to(id), func() int { return t.window(id) }), nil
}

// window returns how many requests may be in flight to id: two, and as many as its disk stores during
// a round trip.
func (t thin) window(id raft.ServerID) int {
	trip, _ := t.trips.LoadOrStore(id, time.Duration(0))
	return 2 + int(trip.(time.Duration)/time.Duration(t.process.machine.sim.machine(string(id)).disk.Load().delay.Load()))
}

// notifier is rafttransport.Notifier.
type notifier interface {
	Notify(*raft.AppendEntriesRequest) bool
}

type thinPipeline struct {
	raft.AppendPipeline
	notifier
	pass   func(bytes int)
	window func() int
	sent   []raft.AppendFuture // the last requests, which may still be in flight

	answers chan raft.AppendFuture
	stop    context.CancelFunc
}

// newThinPipeline buffers the responses of p, as the TCP and gRPC transports do. Raft may stop reading
// them while its sender waits for the window.
func newThinPipeline(p raft.AppendPipeline, pass func(bytes int), window func() int) *thinPipeline {
	ctx, stop := context.WithCancel(context.Background())
	answers := make(chan raft.AppendFuture, 1024)
	go func() {
		for {
			select {
			case f := <-p.Consumer():
				answers <- f
			case <-ctx.Done():
				return
			}
		}
	}()
	return &thinPipeline{AppendPipeline: p, notifier: p.(notifier), pass: pass, window: window, answers: answers, stop: stop}
}

// Consumer implements raft.AppendPipeline.
func (p *thinPipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close implements raft.AppendPipeline.
func (p *thinPipeline) Close() error {
	p.stop()
	return p.AppendPipeline.Close()
}

// AppendEntries implements raft.AppendPipeline.
func (p *thinPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.pass(sizeOf(args))
	f, err := p.AppendPipeline.AppendEntries(args, resp)
	if err == nil {
		p.sent = append(p.sent, f)
	}
	for len(p.sent) >= p.window() {
		_ = p.sent[0].Error() // Raft gets the result
		p.sent = p.sent[1:]
	}
	return f, err
}

// InstallSnapshot implements raft.Transport.
func (t thin) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	err := t.Transport.InstallSnapshot(id, target, args, resp, thinReader{data, t.to(id)})
	if err == nil {
		t.process.machine.sim.machine(string(id)).inbound.snapshots.Add(1)
	}
	return err
}

type thinReader struct {
	io.Reader
	pass func(bytes int)
}

// Read implements io.Reader.
func (r thinReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.pass(n)
	return n, err
}
