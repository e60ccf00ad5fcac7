//go:build long

package program_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"
)

// outageHoldings issues every kind of credential, and returns a function that ends them all. It deletes
// one user, revokes the tokens and a permission of others, and removes a member.
func (m *matrix) outageHoldings() (all []holding, end func()) {
	var steps []func()
	for _, e := range userEndings {
		if !slices.Contains([]string{"token revoked", "user deleted", "permission revoked"}, e.name) {
			continue
		}
		a := m.newAccount(0)
		for _, h := range a.holdings(e.losses) {
			if h.lost != nothing {
				h.name += " (" + e.name + ")"
				all = append(all, h)
			}
		}
		steps = append(steps, func() { e.end(a) })
	}
	member := m.addMember()
	all = append(all, m.copyOf(member).holdings("voter's certificate", voterAbilities)...)
	return all, func() {
		m.removeMember(member)
		for _, step := range steps {
			step()
		}
	}
}

// servedWithoutLeader reports whether a node without a leader authorizes a place from its last known
// state, as SECURITY.md describes. None of these places shows or changes keys.
func (c *credential) servedWithoutLeader(place string) bool {
	switch place {
	case "Raft's port", "connection to Raft's port", "renewal": // otherwise no leader could be elected
		return true
	case "GET /status", "GET /cluster", "web page", "route for nodes": // to diagnose the outage
		return true
	case "/stream over HTTP/1.1", "/stream over HTTP/2": // which carries GET /cluster; each operation is checked
		return true
	case "POST /login": // which only turns a token into a cookie
		return c.login.Password == ""
	}
	return false
}

// testNodeOff revokes access while a follower is down. The follower then starts alone, with a state in
// which all credentials are still valid. Finally the others restart too.
func testNodeOff(t *testing.T) {
	m := startMatrix(t, "-snapshot-threshold=1", "-snapshot-interval=500ms")
	holdings, end := m.outageHoldings()
	off := m.leaderAndFollower()["follower"]
	all := m.newTrials(append(holdings, m.bystander), map[string]*node{"node that was off": off})
	defer all.close()
	m.require(all.each(func(tr *trial) error { return tr.expectRequests(tr.kept, tr.can, nil) }))

	m.admin(http.MethodPut, "/key/last", "value")
	m.awaitApplied()
	off.awaitSnapshot(int(off.mustStatus().AppliedIndex)) // without one it would start with no users
	kill9(off)
	end()
	rest := others(m.voters, off)
	kill9(rest...)
	m.require(off.launch())
	await(t, "the start of "+off.ID, func() error { return off.getJSON("/status", new(any)) })
	m.check(labeled("before it has caught up", all.each((*trial).noneGranted)))

	m.startAll(rest...)
	m.awaitApplied()
	restarted := m.newTrials(append(holdings, m.bystander), map[string]*node{"restarted node": rest[0]})
	defer restarted.close()
	m.check(append(restarted, all...).each((*trial).anew))
}

// maxUnled is how long a node without a leader trusts its own state. SECURITY.md states it.
const maxUnled = 30 * time.Second

// startMatrixWithLink starts a cluster whose third member is reached through a link.
func startMatrixWithLink(t *testing.T) *matrix {
	o := startOwn(t, 2, matrixTimings...)
	cut := o.node("-join", o.nodes[0].HTTP, "-join-token-file", o.join)
	link := startLink(t, cut.Raft)
	cut.flags = append(cut.flags, "-raddr-adv", link.addr)
	cut.start()
	bound := cut.Raft
	cut.Raft = link.addr // the address in the member list
	m := newMatrix(o)
	cut.Raft, m.linked, m.link = bound, cut, link
	return m
}

// testPartition revokes access while a follower is partitioned from the majority.
func testPartition(t *testing.T) {
	m := startMatrixWithLink(t)
	cut, link := m.linked, m.link
	holdings, end := m.outageHoldings()
	m.makeLeader(m.voters[0])
	all := m.newTrials(append(holdings, m.bystander), map[string]*node{"node in the minority": cut})
	defer all.close()
	m.require(all.each((*trial).before))

	link.setCut(true)
	since := time.Now()
	end()
	time.Sleep(time.Until(since.Add(maxUnled)))
	m.check(all.each((*trial).streamsEndWithoutLeader))
	m.check(all.each((*trial).noneGranted))

	link.setCut(false)
	m.awaitApplied()
	m.check(labeled("after the partition", all.each((*trial).anew)))
}

// streamsEndWithoutLeader is streamsEnd for a node that cannot know about the revocation. Only nodes
// keep their streams, which they need in order to recover.
func (tr *trial) streamsEndWithoutLeader() error {
	blind := *tr
	blind.anyReason = true
	blind.streams = slices.DeleteFunc(slices.Clone(tr.streams), func(s *openStream) bool {
		return tr.certificate != nil && tr.servedWithoutLeader(s.name)
	})
	return blind.streamsEnd()
}

// A link forwards TCP connections unless it is cut.
type link struct {
	addr string

	mu    sync.Mutex
	cut   bool
	conns []net.Conn
}

func startLink(t *testing.T, to string) *link {
	t.Helper()
	k := &link{addr: freeAddr(t)}
	l, err := net.Listen("tcp", k.addr)
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			out, err := k.connect(in, to)
			if err != nil {
				_ = in.Close()
				continue
			}
			running.Go(func() { forward(out, in) })
			running.Go(func() { forward(in, out) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		k.setCut(true)
		running.Wait()
	})
	return k
}

func (l *link) connect(in net.Conn, to string) (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cut {
		return nil, errors.New("the link is cut")
	}
	out, err := net.Dial("tcp", to)
	if err != nil {
		return nil, fmt.Errorf("forward: %w", err)
	}
	l.conns = append(l.conns, in, out)
	return out, nil
}

func forward(to, from net.Conn) {
	_, _ = io.Copy(to, from) // either side may close
	_ = to.Close()
}

func (l *link) setCut(cut bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cut = cut
	for _, c := range l.conns {
		_ = c.Close()
	}
	l.conns = nil
}
