package server

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/bootstrap"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/membership"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/transport"
)

// bootstrapPath is where nodes that have no cluster greet each other.
const bootstrapPath = "/bootstrap"

// form waits until there is a cluster, which this node founds or is to join,
// with the nodes that were started together with it.
func (s *server) form(ctx context.Context, peers *membership.Client, addrs []string) (bootstrap.Outcome, error) {
	id := &s.id
	c := bootstrap.Config{
		ID: id.nodeID, Incarnation: id.incarnation, Expect: s.cfg.BootstrapExpect, Token: s.cfg.ClusterToken,
		Keep: func(string) error { return nil },
	}
	if id.dir != nil {
		// Joining already, it has been here before: what it promised then holds, and
		// others know it by its incarnation.
		if !id.dir.Marker().Joining {
			if err := id.dir.Renew(id.nodeID); err != nil {
				return bootstrap.Outcome{}, err
			}
		}
		m := id.dir.Marker()
		id.incarnation = m.Incarnation
		c.Incarnation, c.Promised, c.Keep = m.Incarnation, m.ClusterID, id.dir.SetCluster
	}
	if err := s.certify(ctx, peers); err != nil {
		return bootstrap.Outcome{}, err
	}
	if err := s.listenForPeers(); err != nil {
		return bootstrap.Outcome{}, err
	}
	n := bootstrap.New(c)
	s.gate.form(n)
	greetAll := func(ctx context.Context, g bootstrap.Greeting) []bootstrap.Answer { return meet(ctx, peers, addrs, g) }
	return n.Run(ctx, greetAll, func(why string) {
		s.gate.wait(why)
		s.log.Info("there is no cluster yet", "reason", why)
	})
}

// meet greets all nodes at addrs at once.
func meet(ctx context.Context, peers *membership.Client, addrs []string, g bootstrap.Greeting) []bootstrap.Answer {
	addrs = peers.Resolve(ctx, addrs)
	answers := make([]bootstrap.Answer, len(addrs))
	var asking sync.WaitGroup
	for i, addr := range addrs {
		asking.Go(func() { answers[i] = greet(ctx, peers, addr, g) })
	}
	asking.Wait()
	return answers
}

func greet(ctx context.Context, peers *membership.Client, addr string, g bootstrap.Greeting) bootstrap.Answer {
	a := bootstrap.Answer{From: strings.TrimPrefix(addr, membership.RaftScheme)}
	a.Err = peers.Call(ctx, membership.AskTimeout, http.MethodPost, addr, bootstrapPath, g, &a.Greeting)
	if errors.As(a.Err, new(*membership.Refusal)) { // it serves, and knows no such path
		a.Cluster, a.Err = peers.ClusterID(ctx, addr)
	}
	if u := (*url.Error)(nil); errors.As(a.Err, &u) {
		a.Err = address.PlainError(u.Err)
	}
	return a
}

// askUnlessGone asks to join the cluster that was formed. Its founder may have
// lost its disk before anybody had joined.
func (s *server) askUnlessGone(ctx context.Context, peers *membership.Client, addr string, r node.JoinRequest) error {
	err := peers.Join(ctx, addr, r)
	if err == nil || s.cfg.BootstrapExpect == 0 || errors.As(err, new(*membership.Refusal)) {
		return err
	}
	if bootstrap.Gone(meet(ctx, peers, s.joinAddrs(), bootstrap.Greeting{})) {
		return membership.ErrClusterGone
	}
	return err
}

// formed is a condition of GET /readyz: a founder alone holds what it is given on
// one disk. It is about the founding, and not asked again of a restarted node.
func (s *server) formed() []node.Check {
	if !s.id.founding || s.cfg.BootstrapExpect < 2 || s.complete.Load() {
		return nil
	}
	voters := 0
	for _, m := range s.node.Cluster().Members {
		if m.Role != node.RoleNonvoter {
			voters++
		}
	}
	if voters < s.cfg.BootstrapExpect {
		return []node.Check{{Name: "formed", Reason: "not all of the expected nodes have joined yet"}}
	}
	s.complete.Store(true)
	return nil
}

// maxGreeting bounds the body of a greeting, in bytes.
const maxGreeting = 4 << 10

// answerGreeting lets n answer another node, and nothing that a browser sends for
// another site.
func answerGreeting(n *bootstrap.Node, w http.ResponseWriter, r *http.Request) {
	refuse := func(status int, code, detail string) {
		answer(w, status, api.ProblemType, api.Problem{
			Type: "about:blank", Title: http.StatusText(status), Status: status, Code: code, Detail: detail,
		})
	}
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		refuse(http.StatusMethodNotAllowed, "method_not_allowed", "nodes that form a cluster POST here")
		return
	}
	if err := http.NewCrossOriginProtection().Check(r); err != nil {
		refuse(http.StatusForbidden, "cross_origin", "a page of another site sent this")
		return
	}
	var g bootstrap.Greeting
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxGreeting)).Decode(&g); err != nil {
		refuse(http.StatusBadRequest, "malformed_json", "the body is not a node's greeting")
		return
	}
	mine, err := n.Greet(g)
	if err != nil {
		refuse(http.StatusInternalServerError, "internal", err.Error())
		return
	}
	answer(w, http.StatusOK, "application/json", mine)
}

// Nodes that know no more of each other than Raft addresses ask there who serves HTTP where.
// Raft's transport answers, and asks. It needs the id of the cluster, which a node without one
// only learns from the others. So until then there is one that does nothing else.

// listenForPeers opens that one, unless it is there already or nobody asks.
func (s *server) listenForPeers() error {
	if len(s.cfg.Peers) == 0 || s.meantime != nil {
		return nil
	}
	c := s.transportConfig()
	c.ClusterID = ""
	t, err := s.startTransport(c)
	if err != nil {
		return err
	}
	l, ok := t.(transport.Locator)
	if !ok {
		return errors.Join(cmdline.Usagef("nodes cannot find each other by the Raft addresses of the transport %s alone: name the HTTP address of one, as in keyval -join=HOST:PORT", s.cfg.Transport.Name), t.Close())
	}
	s.meantime = l
	return nil
}

// closeForPeers makes room for the transport that Raft has.
func (s *server) closeForPeers() error {
	t := s.meantime
	s.meantime = nil
	if t == nil {
		return nil
	}
	return t.Close()
}

// locate asks the node that listens for Raft at an address where it serves HTTP.
func (s *server) locate(ctx context.Context, raftAddr string) (string, error) {
	l := s.meantime
	if l == nil {
		l, _ = s.id.transport.(transport.Locator)
	}
	if l == nil {
		return "", errors.New("this node does not listen for the others yet")
	}
	return l.Locate(ctx, raft.ServerAddress(raftAddr))
}

// peerAddrs are the Raft addresses, as [membership.Client] takes them, without this node's own.
func (s *server) peerAddrs() (addrs []string) {
	for _, p := range s.cfg.Peers {
		if p != s.cfg.RaftAddr && p != s.cfg.peerRaftAddr() {
			addrs = append(addrs, membership.RaftScheme+p)
		}
	}
	return addrs
}
