package tcp

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/internal/flow"
	"github.com/forkbikash/keyval/transport/internal/peering"
)

// A peer is a node at an address. Connections are pooled by both, because an address may be an
// alias of another node, or be reassigned. A request that reaches the wrong node is harmful: one
// disk could count as two, and a leader could mistake its own heartbeat for another leader's. An
// empty id matches any node.
type peer struct {
	id      raft.ServerID
	address raft.ServerAddress
}

// A link is a dialed connection.
type link struct {
	*conn
	*stream
	path    *flow.Path
	metered *meteredWriter // below the stream
}

// responseBuffer is the size of the buffers that responses are written to and read from.
const responseBuffer = 4 << 10

func newLink(c *conn, path *flow.Path) link {
	w := &meteredWriter{w: c, meter: flow.NewMeter(path)}
	return link{c, newStream(c, w, responseBuffer, bufferSize, maxResponseBytes), path, w}
}

// dial returns a connection that has not been used: one on standby, or a new one.
func (n *network) dial(to peer) (_ link, err error) {
	c, _ := n.takeStandby(to)
	if c == nil {
		if c, err = n.layer.dial(to); err != nil {
			return link{}, err
		}
	}
	return n.linkOn(c), nil
}

func (n *network) linkOn(c *conn) link {
	n.refill(c.to)
	path, _ := n.paths.LoadOrStore(c.to, n.uplink.NewPath())
	return newLink(c, path.(*flow.Path))
}

// exchange sends a request and reads its response, within timeout. See [stream.readResponse].
func (l link) exchange(kind byte, request, response any, data io.Reader, timeout time.Duration) (refusal, err error) {
	if err := l.SetDeadline(time.Now().Add(timeout)); err != nil {
		return nil, err
	}
	if err := l.writeRequest(kind, request, data); err != nil {
		return nil, err
	}
	if _, err := l.in.Peek(1); err != nil {
		return nil, err
	}
	return l.readResponse(response)
}

// call makes a request, and repeats it if its connection turns out to be dead. Raft tolerates duplicates.
func (n *network) call(to peer, kind byte, request, response any) error {
	err := n.callOnce(to, kind, request, response)
	if errors.Is(err, errDead) {
		return n.callOnce(to, kind, request, response)
	}
	return err
}

func (n *network) callOnce(to peer, kind byte, request, response any) (err error) {
	var l link
	if peering.IsHeartbeat(request) {
		// After a reset, a heartbeat interval for each closed connection would make the leader step down.
		if done, err := n.callIdle(to, kind, request, response); done {
			return err
		}
		l, err = n.acquireForHeartbeat(to)
	} else {
		l, err = n.acquire(to, kind != appendEntries) // elections are urgent
	}
	if err != nil {
		return err
	}
	refusal, err := n.callOn(l, to, kind, request, response)
	return cmp.Or(err, refusal)
}

// callIdle sends a request that is safe to repeat on one idle connection after another, while they turn out
// to be closed. It reports false if all were.
func (n *network) callIdle(to peer, kind byte, request, response any) (done bool, err error) {
	for l, ok := n.reuse(to, true); ok; l, ok = n.reuse(to, true) {
		refusal, err := n.callOn(l, to, kind, request, response)
		if err == nil || errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, errMoved) {
			return true, cmp.Or(err, refusal)
		}
	}
	return false, nil
}

// vote is like call. A follower does not use its connections, so the peer may have restarted since, and
// Raft would not ask again in this term.
func (n *network) vote(to peer, kind byte, request, response any) error {
	if done, err := n.callIdle(to, kind, request, response); done {
		return err
	}
	if startsCampaign(request) {
		go n.dialForLeading(to)
	}
	return n.call(to, kind, request, response)
}

// startsCampaign reports whether a request for a vote is a candidate's first. A leadership transfer
// has no pre-vote.
func startsCampaign(request any) bool {
	vote, ok := request.(*raft.RequestVoteRequest)
	return !ok || vote.LeadershipTransfer
}

// callOn makes one request on l, and then releases or closes it.
func (n *network) callOn(l link, to peer, kind byte, request, response any) (refusal, err error) {
	timeout, began := n.layer.settings.timeout, time.Now()
	stop := n.watch(n.reserveOf(to), l, request)
	if r, ok := request.(*raft.AppendEntriesRequest); ok && l.marks(r) {
		refusal, err = l.transfer(kind, request, response, nil, func(int64) time.Duration { return timeout })
	} else {
		refusal, err = l.exchange(kind, request, response, nil, timeout)
	}
	if stop(); err != nil {
		_ = l.Close()
		return nil, l.explain(err)
	}
	isHeartbeat := peering.IsHeartbeat(request)
	if isHeartbeat {
		l.path.NoteHeartbeat(time.Since(began))
	}
	n.release(to, l, isHeartbeat)
	return refusal, nil
}

// AppendEntries implements raft.Transport. Heartbeats go through it too.
func (n *network) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return n.call(peer{id, target}, appendEntries, args, resp)
}

// RequestVote implements raft.Transport.
func (n *network) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return n.vote(peer{id, target}, requestVote, args, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (n *network) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return n.vote(peer{id, target}, requestPreVote, args, resp)
}

// TimeoutNow implements raft.Transport.
func (n *network) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return n.call(peer{id, target}, timeoutNow, args, resp)
}

// Probe implements rafttransport.PeerWatcher. The handshake is the peer's answer.
func (n *network) Probe(id raft.ServerID, target raft.ServerAddress) error {
	c, err := n.layer.dial(peer{id, target})
	if err == nil {
		_ = c.Close() // it is unused
	}
	return err
}

// InstallSnapshot implements raft.Transport. It sends exactly args.Size bytes of data. The
// connection is not reused, because the peer may respond without having read them all.
func (n *network) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	l, err := n.acquire(peer{id, target}, false)
	if err != nil {
		return err
	}
	defer l.Close() //nolint:errcheck // the exchange is complete
	defer n.watch(n.reserveOf(l.to), l, args)()
	data = &exactReader{data, args.Size}
	timeout := flow.SnapshotTimeout(n.layer.settings.timeout, args.Size)
	refusal, err := l.transfer(installSnapshot, args, resp, data, timeout)
	if err != nil {
		return l.explain(err)
	}
	return refusal
}

// exactReader reads left more bytes of r; an earlier end is an error.
type exactReader struct {
	r    io.Reader
	left int64
}

func (e *exactReader) Read(p []byte) (int, error) {
	if e.left <= 0 {
		return 0, io.EOF
	}
	if int64(len(p)) > e.left {
		p = p[:e.left]
	}
	n, err := e.r.Read(p)
	e.left -= int64(n)
	if errors.Is(err, io.EOF) && e.left > 0 {
		err = fmt.Errorf("the snapshot ends %d bytes early: %w", e.left, io.ErrUnexpectedEOF)
	}
	return n, err
}
