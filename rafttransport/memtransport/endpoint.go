package memtransport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

var (
	_ rafttransport.Opener      = new(Network).Open
	_ rafttransport.PeerWatcher = (*endpoint)(nil)
	_ raft.WithPreVote          = (*endpoint)(nil)
	_ raft.WithClose            = (*endpoint)(nil)
)

const defaultTimeout = 500 * time.Millisecond

// Open is a [rafttransport.Opener]. Any string is a valid address, and a node is
// reachable at both Bind and Advertise.
func (n *Network) Open(c rafttransport.Config) (rafttransport.Transport, error) {
	timeout, err := parseTimeout(c.Arg)
	switch {
	case err != nil:
		return nil, fmt.Errorf("memory transport: %w", err)
	case c.Bind == "":
		return nil, errors.New("memory transport: an address is needed; any string is valid")
	case c.TLS != nil:
		return nil, errors.New("memory transport: TLS is not supported within a process: leave it out")
	}
	e := &endpoint{
		network: n, timeout: timeout, log: c.Logger,
		name: cmp.Or(c.ID, c.Bind), id: c.ID, cluster: c.ClusterID,
		addresses: []string{cmp.Or(c.Advertise, c.Bind), c.Bind},
		consumer:  make(chan raft.RPC), warned: map[string]bool{},
	}
	if e.log == nil {
		e.log = slog.New(slog.DiscardHandler)
	}
	e.ctx, e.cancel = context.WithCancelCause(context.Background())
	if err := n.add(e); err != nil {
		return nil, fmt.Errorf("memory transport: %w", err)
	}
	return e, nil
}

func parseTimeout(arg string) (time.Duration, error) {
	if arg == "" {
		return defaultTimeout, nil
	}
	value, ok := strings.CutPrefix(arg, "timeout=")
	d, err := time.ParseDuration(value)
	if !ok || err != nil || d <= 0 {
		return 0, fmt.Errorf("invalid option %q: the only option is timeout=DURATION, such as timeout=500ms", arg)
	}
	return d, nil
}

// endpoint is the transport of one node.
type endpoint struct {
	network   *Network
	timeout   time.Duration
	log       *slog.Logger
	name      string // the node's name on the network
	id        string // may be empty
	cluster   string // may be empty
	addresses []string
	consumer  chan raft.RPC

	ctx    context.Context // done once closed
	cancel context.CancelCauseFunc
	work   sync.WaitGroup // requests being handled, and pipelines

	mu        sync.Mutex
	closed    bool
	heartbeat func(raft.RPC)
	lost      func(raft.ServerID)
	warned    map[string]bool // warnings already logged
}

// Close implements io.Closer. Messages already sent still arrive.
func (e *endpoint) Close() error {
	e.network.remove(e)
	e.mu.Lock()
	wasOpen := !e.closed
	e.closed = true
	e.mu.Unlock()
	if wasOpen {
		e.hangUp()
	}
	e.cancel(raft.ErrTransportShutdown)
	e.work.Wait()
	return nil
}

// hangUp tells the nodes of the cluster that e has closed, unless their links from it are cut.
func (e *endpoint) hangUp() {
	for _, peer := range e.network.all() {
		way := pair{e.name, peer.name}
		if peer.cluster != e.cluster || e.network.isCut(way) {
			continue
		}
		link, _ := e.network.between(way)
		time.AfterFunc(max(link.Latency, MinLatency)+link.Jitter, func() {
			peer.mu.Lock()
			defer peer.mu.Unlock()
			if peer.lost != nil && !peer.closed {
				peer.lost(raft.ServerID(e.id))
			}
		})
	}
}

// WatchPeers implements rafttransport.PeerWatcher. A peer is lost when its transport is closed.
func (e *endpoint) WatchPeers(lost func(raft.ServerID)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.lost = lost
}

// Probe implements rafttransport.PeerWatcher.
func (e *endpoint) Probe(id raft.ServerID, target raft.ServerAddress) error {
	return ask(e, id, target, nil, new(struct{}))
}

// begin registers work that Close must wait for. It returns false if e is closed.
func (e *endpoint) begin() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.closed {
		e.work.Add(1)
	}
	return !e.closed
}

// Consumer implements raft.Transport.
func (e *endpoint) Consumer() <-chan raft.RPC { return e.consumer }

// LocalAddr implements raft.Transport.
func (e *endpoint) LocalAddr() raft.ServerAddress { return raft.ServerAddress(e.addresses[0]) }

// EncodePeer implements raft.Transport.
func (e *endpoint) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// DecodePeer implements raft.Transport.
func (e *endpoint) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler implements raft.Transport.
func (e *endpoint) SetHeartbeatHandler(handle func(raft.RPC)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.heartbeat = handle
}

// AppendEntries implements raft.Transport.
func (e *endpoint) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return ask(e, id, target, args, resp)
}

// RequestVote implements raft.Transport.
func (e *endpoint) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return ask(e, id, target, args, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (e *endpoint) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return ask(e, id, target, args, resp)
}

// TimeoutNow implements raft.Transport.
func (e *endpoint) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return ask(e, id, target, args, resp)
}

// ask sends a request and waits for the answer.
func ask[Response any](e *endpoint, id raft.ServerID, target raft.ServerAddress, args any, resp *Response) error {
	if e.ctx.Err() != nil {
		return context.Cause(e.ctx)
	}
	r := e.request(id, target, args)
	ctx, cancel := r.within(e.ctx, e.timeout)
	defer cancel()
	r.send(nil)
	return take(r.wait(ctx), resp)
}

// take copies the response in a to resp.
func take[Response any](a answer, resp *Response) error {
	if got, ok := a.response.(*Response); ok && got != nil {
		*resp = *got
	}
	return a.err
}

// warnOnce logs each distinct warning once.
func (e *endpoint) warnOnce(msg, peer string, reason error) {
	e.mu.Lock()
	key := peer + " " + reason.Error()
	warned := e.warned[key]
	e.warned[key] = true
	e.mu.Unlock()
	if !warned {
		e.log.Warn(msg, "peer", peer, "reason", reason.Error())
	}
}

var errCutOff = errors.New("connection lost: the peer has closed")

// admit refuses r if it is meant for another node or cluster. It logs the reason from this
// node's point of view and returns it from the sender's. Empty ids are not compared.
func (e *endpoint) admit(r *request) error {
	from := r.sender
	var here, there string
	switch {
	case e.cluster != "" && from.cluster != "" && e.cluster != from.cluster:
		here = fmt.Sprintf("belongs to cluster %s, this node to %s", from.cluster, e.cluster)
		there = fmt.Sprintf("belongs to cluster %s, this node to %s", e.cluster, from.cluster)
	case e.id != "" && from.id == e.id:
		here = fmt.Sprintf("claims to be node %s, which is this node's id", e.id)
		there = fmt.Sprintf("is node %s: the address leads to this node itself, or to one with the same id", e.id)
	case e.id != "" && r.wanted != "" && r.wanted != e.id:
		here = fmt.Sprintf("wants node %s, but this is node %s", r.wanted, e.id)
		there = fmt.Sprintf("is node %s, not %s", e.id, r.wanted)
	default:
		return nil
	}
	e.warnOnce("refused a connection", string(from.LocalAddr()), errors.New(here))
	return errors.New(there)
}

// handle passes r to Raft and returns a copy of the response.
func (e *endpoint) handle(r *request) answer {
	if r.Request == nil { // a connection probe
		return answer{}
	}
	answers := make(chan raft.RPCResponse, 1)
	rpc := raft.RPC{Command: r.Request, RespChan: answers}
	if r.shared || e.network.Trace != nil { // a duplicate or the trace may still read it
		rpc.Command = deepCopy(r.Request)
	}
	if r.body != nil {
		r.body.reader = e.ctx
		rpc.Reader = r.body
	}
	e.mu.Lock()
	heartbeat := e.heartbeat
	e.mu.Unlock()
	if heartbeat != nil && isHeartbeat(r.Request) {
		heartbeat(rpc)
	} else {
		select {
		case e.consumer <- rpc:
		case <-e.ctx.Done():
			return answer{err: errCutOff}
		}
	}
	select {
	case a := <-answers:
		if a.Error != nil {
			a.Error = errors.New(a.Error.Error()) // a real network carries only the text
		}
		return answer{response: deepCopy(a.Response), err: a.Error, ofRaft: true}
	case <-e.ctx.Done():
		return answer{err: errCutOff}
	}
}
