package transporttest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

// A cluster runs steps on its own nodes, which receive requests as Raft does. The model is the list of
// messages that were sent. A transport may lose, repeat and reorder them, but:
//   - A request that arrives is one that was sent to that node or its address, and its entries never change.
//   - A call that succeeds returns the response that its own request got.
//   - A request that is repeated for long enough succeeds.
type cluster struct {
	*lab
	ctx    context.Context // done at the first violation, which is its cause
	cancel context.CancelCauseFunc

	id        string        // its own, so that no request of an earlier cluster arrives
	strict    bool          // also checks advice: all fields, the order in pipelines, and that no request fails
	giveUp    time.Duration // how long a request may keep failing
	addresses []string      // of the nodes, and a spare one; empty until they are needed

	started  atomic.Int64 // steps
	holding  atomic.Int64 // requests that wait for their senders to time out
	timedOut atomic.Bool  // a request has failed slowly enough for a timeout on a busy machine
	suspect  atomic.Pointer[violation]

	mu        sync.Mutex
	members   []*member
	sent      map[uint64][]*message // by term
	kept      []keepsake
	keptBytes int
}

// A member is a node until it restarts.
type member struct {
	*node
	header raft.RPCHeader
	ctx    context.Context // done when its Raft has shut down
	halt   context.CancelFunc
	halted chan struct{} // closed when its main loop has ended
}

// A violation is a difference from the model.
type violation struct {
	step *step // nil if unknown
	error
}

func (c *cluster) fail(s *step, err error) {
	if err != nil {
		c.cancel(&violation{s, err})
	}
}

// doubt records a violation of advice that a timeout would excuse.
func (c *cluster) doubt(s *step, err error) {
	if c.strict {
		c.suspect.CompareAndSwap(nil, &violation{s, err})
	}
}

// A keepsake is memory that Raft still uses, with a check that it has not changed.
type keepsake struct {
	step  *step
	bytes int
	check func() error
}

// keep checks k later: at the end of the run, or when too much is kept.
func (c *cluster) keep(k keepsake) {
	const most = 48 << 20
	c.mu.Lock()
	defer c.mu.Unlock()
	c.kept, c.keptBytes = append(c.kept, k), c.keptBytes+k.bytes
	c.recheck(most)
}

// recheck checks and releases keepsakes until at most so many bytes are left. c.mu must be held.
func (c *cluster) recheck(most int) {
	for len(c.kept) > 0 && c.keptBytes > most {
		k := c.kept[0]
		c.kept[0], c.kept, c.keptBytes = keepsake{}, c.kept[1:], c.keptBytes-k.bytes
		c.fail(k.step, k.check())
	}
}

func (c *cluster) member(i int) *member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.members[i]
}

// run runs steps until they end, or c.ctx is done. It then closes the nodes.
func (c *cluster) run(nodes int, steps []*step) {
	c.members, c.sent = make([]*member, nodes), make(map[uint64][]*message)
	for i := range nodes {
		if err := c.open(i); err != nil {
			c.fail(nil, err)
			return
		}
	}
	budget := c.patience / 3
	for end := time.Now().Add(budget); len(steps) > 0 && c.ctx.Err() == nil; {
		if steps[0].op >= opRestart && time.Now().After(end) { // each has cost a timeout
			break
		}
		n := slices.IndexFunc(steps, func(s *step) bool { return s.group != steps[0].group })
		if n < 0 {
			n = len(steps)
		}
		// With a slow transport, steps send fewer requests, so that the later ones run too.
		until := time.Now().Add(time.Until(end) * time.Duration(3*max(n, 3)) / time.Duration(len(steps)))
		var group sync.WaitGroup
		for _, s := range steps[:n] {
			c.started.Add(1)
			c.begin(&group, s, until)
		}
		group.Wait()
		if slices.ContainsFunc(steps[:n], func(s *step) bool { return s.fault == held || s.fault == unread || s.fault == shortened }) {
			end = time.Now().Add(budget)
		}
		steps = steps[n:]
	}
	c.mu.Lock()
	c.recheck(-1)
	c.mu.Unlock()
	if v := c.suspect.Load(); v != nil && !c.timedOut.Load() {
		c.cancel(v)
	}
	var closing sync.WaitGroup
	for _, n := range c.members {
		n.halt()
		closing.Go(func() { c.watch(nil, "Close", func() { _ = n.stop() }) }) // other rules check its error
	}
	closing.Wait()
}

func (c *cluster) begin(group *sync.WaitGroup, s *step, until time.Time) {
	if s.op >= opRestart {
		group.Go(func() { c.watch(s, "the restart", func() { c.restart(s) }) })
	}
	shared := new(atomic.Pointer[contents])
	for i, peer := range s.to {
		st := &stream{cluster: c, step: s, peer: peer, until: until, shared: shared, after: s.prev + uint64(i)*(s.seed>>16%3)}
		group.Go(st.send)
	}
}

// watch calls do, which may wait for the transport's timeout, but not for longer than a minute.
func (c *cluster) watch(s *step, what string, do func()) {
	defer c.recoverPanic()
	limit := c.patience * 7 / 10
	hangs := time.AfterFunc(limit, func() {
		c.fail(s, fmt.Errorf("%w: %s is still blocked after %v, but must fail within a minute", errHangs, what, limit))
	})
	defer hangs.Stop()
	do()
}

// open starts node i, in the order of raft.NewRaft.
func (c *cluster) open(i int) error {
	config := rafttransport.Config{ID: nodeName(i), ClusterID: c.id, Bind: c.addresses[i]}
	n, err := c.start(config, nil)
	if err != nil && config.Bind != "" && (c.members[i] == nil || c.members[i].config.Bind != config.Bind) {
		config.Bind = "" // another process may have taken an address that was not in use
		n, err = c.start(config, nil)
	}
	if err != nil {
		return err
	}
	m := &member{node: n, halted: make(chan struct{})}
	m.header = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax - raft.ProtocolVersion(i%2), ID: []byte(n.id), Addr: n.EncodePeer(n.id, n.LocalAddr())}
	m.ctx, m.halt = context.WithCancel(context.Background()) // after a violation, it responds with errors
	n.SetHeartbeatHandler(c.recovering(func(rpc raft.RPC) {
		if m.ctx.Err() == nil { // Raft does not respond after its shutdown
			c.receive(m, rpc, true)
		}
	}))
	go func() {
		defer close(m.halted)
		defer c.recoverPanic()
		for m.ctx.Err() == nil {
			select {
			case rpc := <-n.rpcs:
				c.receive(m, rpc, false)
			case <-m.ctx.Done():
			case <-c.over:
				return
			}
		}
	}()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members[i], c.addresses[i] = m, n.config.Bind
	return nil
}

// restart closes a node after its Raft has stopped, and so with requests that are never answered.
// The node itself is not sending.
func (c *cluster) restart(s *step) {
	n := c.member(s.from)
	time.Sleep(time.Duration(s.seed%8) * time.Millisecond)
	n.halt()
	<-n.halted
	time.Sleep(10 * time.Millisecond)
	_ = n.stop() // other rules check its error
	time.Sleep(time.Duration(s.seed>>8%4) * 10 * time.Millisecond)
	if spare := len(c.addresses) - 1; s.op == opMove {
		c.addresses[s.from], c.addresses[spare] = c.addresses[spare], c.addresses[s.from]
	}
	c.fail(s, c.open(s.from))
}

// find returns the latest message to n that is like req, or else the latest in its term.
func (c *cluster) find(n *member, req any) (latest *message) {
	term, at := identify(req)
	addr := n.LocalAddr()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range slices.Backward(c.sent[term]) {
		if m.receiver.ID != n.id && m.receiver.Address != addr {
			continue
		}
		// TimeoutNow has no term, so only its sender tells one from another that is late or repeated.
		if now, ok := req.(*raft.TimeoutNowRequest); m.place == at && (!ok || bytes.Equal(now.ID, m.header.ID)) {
			return m
		}
		latest = cmp.Or(latest, m)
	}
	return latest
}

var errRefused = errors.New("the kit's node responds with this error")

// receive handles a request in Raft's main loop, or in its heartbeat handler.
func (c *cluster) receive(n *member, rpc raft.RPC, asHeartbeat bool) {
	m := c.find(n, rpc.Command)
	if m == nil {
		term, _ := identify(rpc.Command)
		c.fail(nil, fmt.Errorf("%s received a %T in term %d, which no node sent to it", n.id, rpc.Command, term))
		rpc.Respond(bareAnswer(rpc.Command), errRefused)
		return
	}
	want := m.want()
	if (m.op == opVote || m.op == opPreVote) && m.stream.asked.Swap(true) { // a wrapper may ask again under another id
		want = &contents{req: withID(want.req, rpc.Command)}
	}
	intact := func(when string) error {
		return sameMessage(c.strict, fmt.Sprintf("request that %s %s", n.id, when), rpc.Command, want.req)
	}
	c.fail(m.step, intact("received"))
	if asHeartbeat && !m.isHeartbeat() {
		c.fail(m.step, fmt.Errorf("the heartbeat handler of %s received a request that is no heartbeat", n.id))
	}
	if m.op == opPipeline && m.stream.arrived.Swap(int64(m.i)) > int64(m.i) {
		c.doubt(m.step, fmt.Errorf("pipelined request %d reached %s after a later one", m.i+1, n.id))
	}
	resp, err := shallowCopy(m.resp), error(nil)
	if m.op == opSnapshot && m.fault != unread && c.ctx.Err() == nil {
		err = c.readSnapshot(n, m, rpc.Reader, want.data)
	} else {
		c.delay(m, m.fault == held)
	}
	c.fail(m.step, intact("was still handling"))
	c.keepRequest(n, m, rpc.Command, want.req)
	switch refuses := m.fault == refused && !asHeartbeat; { // a heartbeat handler returns no errors
	case err != nil || c.ctx.Err() != nil:
		rpc.Respond(bareAnswer(want.req), cmp.Or(err, errRefused))
	case refuses && (m.op == opPipeline || m.op == opEntries && m.seed%2 == 0):
		rpc.Respond(resp, errRefused)
	case refuses || m.fault == unread:
		rpc.Respond(nil, errRefused) // as for a protocol version that Raft does not support
	default:
		m.answered.Store(true)
		rpc.Respond(resp, nil)
	}
}

// keepRequest keeps the entries, as Raft's log cache does. Advice is about the whole request.
func (c *cluster) keepRequest(n *member, m *message, got, want any) {
	if req, ok := got.(*raft.AppendEntriesRequest); ok && len(req.Entries) > 0 && c.ctx.Err() == nil {
		entries, sent := slices.Clone(req.Entries), want.(*raft.AppendEntriesRequest).Entries
		c.keep(keepsake{m.step, len(sent) * (m.size + entryOverhead), func() error {
			if err := sameEntries(false, entries, sent); err != nil {
				return fmt.Errorf("entries changed after %s had stored them, so copy them out of the receive buffer: %w", n.id, err)
			}
			return nil
		}})
	}
	if c.strict {
		c.keep(keepsake{m.step, 0, func() error { return sameMessage(true, "request that was answered earlier", got, want) }})
	}
}

// delay makes the receiver slow. With hold, it first waits until the sender has given up.
func (c *cluster) delay(m *message, hold bool) {
	if hold {
		c.holding.Add(1)
		defer c.holding.Add(-1)
		select {
		case <-m.returned:
		case <-c.ctx.Done():
		}
	}
	if m.i < 3 || m.i%100 == 0 {
		time.Sleep(m.slowReceiver)
	}
}

// readSnapshot returns an error if Raft would not install the snapshot.
func (c *cluster) readSnapshot(n *member, m *message, r io.Reader, want []byte) error {
	defer io.Copy(io.Discard, r) //nolint:errcheck // as Raft does, even after io.EOF or an error
	random := rand.New(rand.NewPCG(m.seed, uint64(m.i)))
	buffer := make([]byte, []int{32 << 10, len(want)/256 + scaled(random, 64<<10)}[random.IntN(2)])
	got := bytes.NewBuffer(make([]byte, 0, len(want)))
	// The receiver pauses before the first byte, somewhere in between, and after the last.
	holdAt := random.IntN(3)
	for i, part := range []int64{0, random.Int64N(int64(len(want)) + 1), int64(len(want)) + 1} {
		if _, err := io.CopyBuffer(struct{ io.Writer }{got}, io.LimitReader(r, part), buffer); err != nil {
			return err
		}
		if m.fault == refused && i == 1 { // its disk is full
			return errRefused
		}
		c.delay(m, m.fault == held && i == holdAt)
	}
	if got.Len() != len(want) {
		return fmt.Errorf("%s read %d bytes of a snapshot of %d", n.id, got.Len(), len(want))
	}
	c.fail(m.step, sameBytes(fmt.Sprintf("the snapshot that %s installed", n.id), got.Bytes(), want))
	return nil
}
