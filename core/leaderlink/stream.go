package leaderlink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/internal/checkedstream"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
)

// leaderCheckInterval is how often a stream checks whether the leader has changed.
const leaderCheckInterval = 250 * time.Millisecond

// stream carries operations to one leader.
type stream struct {
	to     node.Peer
	via    standby
	ctx    context.Context
	cancel context.CancelFunc

	opened chan struct{} // closed once conn or err is set
	conn   *mux.Conn
	err    error       // a *NotServedError
	detach func() bool // keeps the end of ctx from aborting conn

	pending  atomic.Int32 // operations whose callers wait
	silence  atomic.Int32 // consecutive checks at which a result was due, and none had come
	answered atomic.Bool  // a result has come since the last [Link.Ping]
}

// streamTo returns the stream to a leader, or one that is being opened.
func (l *Link) streamTo(leader node.Peer, in lane) *stream {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.newest[in]
	if s.to == leader && !s.ended() {
		return s
	}
	s = l.newStream(leader, in)
	go l.open(s)
	l.use(s)
	return s
}

func (l *Link) newStream(leader node.Peer, in lane) *stream {
	s := &stream{to: leader, via: standby{l.transportTo(leader), in}, opened: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(l.ctx)
	return s
}

// use makes s the stream of its lane. The caller holds l.mu.
func (l *Link) use(s *stream) {
	l.newest[s.via.in] = s
	go l.endIfLost(s)
	time.AfterFunc(leaderCheckInterval, func() { l.checkLeader(s, false) })
}

// unused reports whether s has a successor in its lane, and no callers.
func (l *Link) unused(s *stream) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.newest[s.via.in] != s && s.idle()
}

// idle reports whether s has been opened, and no caller waits for a result.
func (s *stream) idle() bool {
	select {
	case <-s.opened:
		return s.pending.Load() == 0
	default:
		return false
	}
}

// drain makes s end after the results of its operations. It does not block.
func (s *stream) drain() {
	if s.opened == nil { // its lane has had no stream
		return
	}
	go func() {
		if <-s.opened; s.conn != nil {
			s.conn.Close()
		}
	}()
}

// ended reports whether s accepts no more operations.
func (s *stream) ended() bool {
	select {
	case <-s.opened:
		return s.err != nil || s.ctx.Err() != nil || s.conn.Ended()
	default:
		return s.ctx.Err() != nil
	}
}

// checkLeader ends a stream when another node has been the leader for a whole interval, since a
// hung leader would keep clients waiting. The delay lets a node that has transferred leadership
// answer its pending requests, including the transfer itself. If replaced is true, another node was
// already the leader at the last check.
func (l *Link) checkLeader(s *stream, replaced bool) {
	now, known := l.node.Leader()
	otherLeads := known && now.ID != s.to.ID
	if otherLeads && replaced || !otherLeads && l.unused(s) {
		l.retire(s)
	}
	if s.ended() {
		time.AfterFunc(time.Minute, s.cancel) // what was sent may yet be answered
		return
	}
	next := leaderCheckInterval
	if !otherLeads {
		l.checkProgress(s)
		next = tick.Until(leaderCheckInterval)
	}
	time.AfterFunc(next, func() { l.checkLeader(s, otherLeads) })
}

// endIfLost ends a stream as soon as its leader is replaced because it failed. Such a leader is unlikely
// to answer its pending requests.
func (l *Link) endIfLost(s *stream) {
	for {
		c := l.node.LeaderChange()
		if c.Lost == s.to.ID && c.Leader != "" && c.Leader != s.to.ID {
			// A node with a slow disk follows a leader before it reports the change.
			if now, _ := l.node.Leader(); now.ID != s.to.ID {
				l.retire(s)
			}
		}
		select {
		case <-c.Next:
		case <-s.ctx.Done():
			return
		}
	}
}

func (l *Link) open(s *stream) {
	defer close(s.opened)
	if s.conn, s.err = l.acquire(s); s.err != nil {
		s.cancel()
		return
	}
	s.detach = context.AfterFunc(s.ctx, s.conn.Abort)
}

// connect opens a stream to a member. The error is a [*NotServedError].
func (l *Link) connect(ctx context.Context, member node.Peer) (*mux.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	to := l.transportTo(member).fresh()
	defer to.CloseIdleConnections()
	if err := l.verifyPeer(ctx, to, member); err != nil {
		return nil, err
	}
	conn, err := mux.Open(ctx, checkedstream.Offer{RoundTripper: to}, "http://"+to.addr, l.header)
	if err != nil {
		return nil, l.unreachable(member, err)
	}
	return conn, nil
}

// verifyPeer checks that the node at the leader's address is the expected one.
func (l *Link) verifyPeer(ctx context.Context, to nodeTransport, leader node.Peer) error {
	resp, err := to.get(ctx, "/healthz", l.header)
	if err != nil {
		return l.unreachable(leader, err)
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	body, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	var refused api.Problem
	switch {
	case resp.Header[api.HeaderNode] == nil:
		return &NotServedError{Leader: leader, Reason: NotKeyval}
	case resp.StatusCode == http.StatusOK:
		return nil
	case err != nil || json.Unmarshal(body, &refused) != nil || refused.Code != api.CodeNotLeader:
		return l.unreachable(leader, errors.New(strings.TrimSpace("it answered "+resp.Status+" "+refused.Detail)))
	}
	return &NotServedError{Leader: leader, Reason: OtherCluster, Cause: errors.New(refused.Detail)}
}

// Get reads from any member. It calls room with the size of the response before reading it.
func (l *Link) Get(ctx context.Context, member node.Peer, target string, room func(size int) error) ([]byte, error) {
	return l.GetFor(ctx, "", member, target, room)
}

// GetFor is [Link.Get] on behalf of a user, given as in [api.HeaderUser]. Empty means anonymous.
func (l *Link) GetFor(ctx context.Context, asks string, member node.Peer, target string, room func(size int) error) ([]byte, error) {
	header := l.header
	if asks != "" {
		header = header.Clone()
		header.Set(api.HeaderUser, asks)
	}
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	to := l.transportTo(member).fresh()
	defer to.CloseIdleConnections()
	resp, err := to.get(ctx, target, header)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	if resp.StatusCode != http.StatusOK || resp.Header.Get(api.HeaderNode) != member.ID {
		return nil, fmt.Errorf("%.64q answered %s", resp.Header.Get(api.HeaderNode), resp.Status)
	}
	if err := room(int(max(resp.ContentLength, 0))); err != nil { // a response without a length is short
		return nil, err
	}
	return io.ReadAll(resp.Body)
}

// nodeTransport accepts responses from one node only. The node's host name may still resolve to an
// old address that another node now uses.
type nodeTransport struct {
	*http.Transport
	node, addr string
	peerPort   bool // addr is the node's Raft address
}

// peerPortKey is the context key that marks a request to a Raft address.
type peerPortKey struct{}

func (l *Link) usesPeerPort() bool { return l.peerPort != nil && l.peerPort.InUse() }

func (l *Link) transportTo(member node.Peer) nodeTransport {
	if l.usesPeerPort() {
		return nodeTransport{l.transport.Load(), member.ID, member.RaftAddr, true}
	}
	return nodeTransport{l.transport.Load(), member.ID, member.HTTPAddr, false}
}

// fresh returns o with a pool of its own, which the caller must close. An idle connection in a shared pool
// might be dead, or lead to a member's old address.
func (o nodeTransport) fresh() nodeTransport {
	o.Transport = o.Clone()
	return o
}

func (o nodeTransport) get(ctx context.Context, target string, header http.Header) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+o.addr+target, nil)
	if err != nil {
		return nil, err
	}
	r.Header = header
	return o.RoundTrip(r)
}

// RoundTrip implements http.RoundTripper.
func (o nodeTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if o.peerPort {
		r = r.WithContext(context.WithValue(r.Context(), peerPortKey{}, true))
	}
	resp, err := o.Transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if id := resp.Header.Get(api.HeaderNode); id != "" && id != o.node {
		_ = resp.Body.Close()
		return nil, fmt.Errorf("node %.64q answers there", id)
	}
	return resp, nil
}
