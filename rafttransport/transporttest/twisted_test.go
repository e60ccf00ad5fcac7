package transporttest

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// honest is the correct transport from which the faulty ones are derived.
type honest interface {
	rafttransport.Transport
	raft.WithPreVote
}

// A call is a request to a node, with the destination of its response. honest sends it, unless a faulty
// transport has changed that.
type call struct {
	honest
	id        raft.ServerID
	addr      raft.ServerAddress
	req, resp any
	data      io.Reader
}

func (c call) send() error { return ask(c.honest, c.id, c.addr, c.req, c.resp, c.data) }

// twisted is an honest transport whose non-nil fields replace its methods with faulty
// ones.
type twisted struct {
	honest
	config rafttransport.Config

	send       func(call) error
	pipeline   func(*queue) error // changes each pipeline
	receive    func(*raft.RPC)
	localAddr  func() raft.ServerAddress
	decodePeer func([]byte) raft.ServerAddress
	close      func() error

	consumer chan raft.RPC   // where receive forwards requests
	ctx      context.Context // done when it is closed
	end      context.CancelFunc
	work     sync.WaitGroup // what Close waits for
}

func (t *twisted) do(id raft.ServerID, addr raft.ServerAddress, req, resp any, data io.Reader) error {
	c := call{t.honest, id, addr, req, resp, data}
	if t.send != nil {
		return t.send(c)
	}
	return c.send()
}

func (t *twisted) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return t.do(id, addr, req, resp, nil)
}

func (t *twisted) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.do(id, addr, req, resp, nil)
}

func (t *twisted) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.do(id, addr, req, resp, nil)
}

func (t *twisted) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.do(id, addr, req, resp, nil)
}

func (t *twisted) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.do(id, addr, req, resp, data)
}

func (t *twisted) AppendEntriesPipeline(id raft.ServerID, addr raft.ServerAddress) (raft.AppendPipeline, error) {
	if t.pipeline == nil {
		return t.honest.AppendEntriesPipeline(id, addr)
	}
	q := newQueue(t, id, addr)
	if err := t.pipeline(q); err != nil {
		return nil, err
	}
	return q, nil
}

func (t *twisted) LocalAddr() raft.ServerAddress {
	if t.localAddr != nil {
		return t.localAddr()
	}
	return t.honest.LocalAddr()
}

func (t *twisted) DecodePeer(b []byte) raft.ServerAddress {
	if t.decodePeer != nil {
		return t.decodePeer(b)
	}
	return t.honest.DecodePeer(b)
}

func (t *twisted) Consumer() <-chan raft.RPC {
	if t.receive != nil {
		return t.consumer
	}
	return t.honest.Consumer()
}

func (t *twisted) Close() error {
	t.end()
	err := t.honest.Close()
	if t.close != nil {
		err = t.close()
	}
	t.work.Wait()
	return err
}

// forward passes requests on after they were changed.
func (t *twisted) forward() {
	for {
		select {
		case rpc := <-t.honest.Consumer():
			t.receive(&rpc)
			select {
			case t.consumer <- rpc:
			case <-t.ctx.Done():
				return
			}
		case <-t.ctx.Done():
			return
		}
	}
}

// wrong returns an opener of faulty transports that share a network.
type wrong func(*memtransport.Network) rafttransport.Opener

// twist passes every transport to spoil.
func twist(spoil func(*twisted)) wrong {
	return configured(func(*rafttransport.Config) {}, spoil)
}

// misconfigured changes the configuration of correct transports.
func misconfigured(change func(*rafttransport.Config)) wrong {
	return configured(change, func(*twisted) {})
}

func configured(change func(*rafttransport.Config), spoil func(*twisted)) wrong {
	return func(n *memtransport.Network) rafttransport.Opener {
		return func(c rafttransport.Config) (rafttransport.Transport, error) {
			t := &twisted{config: c, consumer: make(chan raft.RPC)}
			t.ctx, t.end = context.WithCancel(context.Background())
			change(&c)
			opened, err := n.Open(c)
			if err != nil {
				return nil, err
			}
			t.honest = opened.(honest)
			spoil(t)
			if t.receive != nil {
				t.work.Go(t.forward)
			}
			return t, nil
		}
	}
}

// sends replaces the sending of requests.
func sends(do func(t *twisted, c call) error) wrong {
	return twist(func(t *twisted) { t.send = func(c call) error { return do(t, c) } })
}

// forever is longer than any check waits. A bubble can end only when none of its
// goroutines is waiting.
const forever = 100 * time.Hour

// notes are the state of a faulty transport.
type notes[K comparable, V any] struct {
	mu  sync.Mutex
	all map[K]V
}

func (n *notes[K, V]) get(k K) V {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.all[k]
}

func (n *notes[K, V]) set(k K, v V) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.all == nil {
		n.all = make(map[K]V)
	}
	n.all[k] = v
}
