package raftguard

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// pipelinedWire is a slowWire with pipelines, each of which may lose all but its first requests.
type pipelinedWire struct {
	slowWire
	lasts int // requests; 0 for no loss
}

func (w pipelinedWire) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	return &slowPipeline{wire: w, id: id, target: target, responses: make(chan raft.AppendFuture, 1000)}, nil
}

type slowPipeline struct {
	wire      pipelinedWire
	id        raft.ServerID
	target    raft.ServerAddress
	responses chan raft.AppendFuture
	requests  int
}

func (p *slowPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	f, oneWay := &slowResponse{args, resp, raft.ErrTransportShutdown}, p.wire.slowWire
	oneWay.roundTrip = time.Millisecond
	if p.requests++; p.wire.lasts == 0 || p.requests <= p.wire.lasts {
		f.err = oneWay.AppendEntries(p.id, p.target, args, resp)
	}
	time.AfterFunc(p.wire.roundTrip, func() { p.responses <- f })
	time.Sleep(time.Millisecond) // keeps the responses in order
	return f, nil
}

func (p *slowPipeline) Consumer() <-chan raft.AppendFuture { return p.responses }
func (p *slowPipeline) Close() error                       { return nil }

type slowResponse struct {
	args *raft.AppendEntriesRequest
	resp *raft.AppendEntriesResponse
	err  error
}

func (f *slowResponse) Error() error                          { return f.err }
func (f *slowResponse) Start() time.Time                      { return time.Time{} }
func (f *slowResponse) Request() *raft.AppendEntriesRequest   { return f.args }
func (f *slowResponse) Response() *raft.AppendEntriesResponse { return f.resp }

// catchUp returns how long a new member needs for entries that take 10 s to send, over round trips of
// 2 s.
func (l *lab) catchUp(pipelineLasts int) time.Duration {
	a := l.start("a", setup{
		wire: func(w *raft.InmemTransport) raft.Transport {
			return pipelinedWire{slowWire{w, "b", 2 * time.Second, 2_000_000}, pipelineLasts}
		},
		config: func(c *raft.Config) { c.MaxAppendEntries = ReadEntries },
	}, "a")
	l.leader(a)
	value := make([]byte, 100_000)
	for range 200 {
		if err := a.Apply(value, 0).Error(); err != nil {
			l.Fatal(err)
		}
	}
	b, goal, began := l.start("b", setup{}, "a"), a.LastIndex(), time.Now()
	if err := a.AddNonvoter("b", "b", 0, 0).Error(); err != nil {
		l.Fatal(err)
	}
	for b.LastIndex() < goal && time.Since(began) < time.Hour {
		time.Sleep(100 * time.Millisecond)
	}
	return time.Since(began)
}

func TestCatchUpKeepsLinkBusy(t *testing.T) {
	fault(t, func(l *lab) bool { return l.catchUp(0) > 18*time.Second })
}

func TestCatchUpAfterLostRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if took := newLab(t, false).catchUp(3); took > time.Minute {
			t.Errorf("it took %v", took)
		}
	})
}
