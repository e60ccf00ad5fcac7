package server

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/timeline"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/bootstrap"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/ports"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
)

// peerAddr returns the address in a member's first peer URL.
func peerAddr(m etcddata.Member) string {
	if u, err := url.Parse(m.PeerURLs[0]); err == nil {
		return u.Host
	}
	return m.PeerURLs[0]
}

// chooseMembers decides which of etcd's members take part. One that has never started has no data, and
// the others suffice if every quorum has one of them.
func (c *conversion) chooseMembers() {
	voters, unstarted := 0, 0
	for _, m := range append(slices.Clone(c.from.Others), c.from.Self) {
		if !m.Learner {
			voters++
		}
		if !m.Learner && m.Name == "" && m.ID != c.from.Self.ID {
			unstarted++
		}
	}
	c.data.Voters = voters
	for _, m := range c.from.Others {
		if m.Name != "" || !m.Learner && unstarted > voters/2 {
			c.others = append(c.others, m)
			continue
		}
		if c.leftOut = append(c.leftOut, m); !m.Learner {
			c.data.Voters--
		}
	}
}

// takeEtcdMembers replaces the members that the flags name with those in etcd's data. etcd ignores
// these flags after its first start, so they are often incomplete.
func (s *server) takeEtcdMembers(to *conversion) error {
	c, from := &s.cfg, to.from
	c.Peers, c.BootstrapExpect, c.ClusterToken = nil, 0, ""
	for _, m := range from.Others {
		s.etcdPeers = append(s.etcdPeers, m.PeerURLs[0])
	}
	if c.ForceNewCluster || len(from.Others) == 0 {
		to.join, to.data.Voters, c.Join, c.Nonvoter = c.Join, 1, nil, false
		to.complete.Store(true)
		return nil
	}
	if err := s.checkOwnMember(from); err != nil {
		return err
	}
	for _, m := range to.leftOut {
		s.log.Warn("leaving out a member that has never started: add it again", "peer_url", m.PeerURLs[0])
	}
	if c.BootstrapExpect, c.Nonvoter = 1+len(to.others), from.Self.Learner; len(c.Join) == 0 {
		c.Peers = peerAddrs(to.others)
	}
	return nil
}

// checkOwnMember fails if the flags do not describe the member that the data belongs to. etcd ignores
// the advertised peer URL after its first start, but keyval would move the member there.
func (s *server) checkOwnMember(from *etcddata.Dir) error {
	own, given := from.Self, s.cfg.peerRaftAddr()
	_, port, _ := net.SplitHostPort(peerAddr(own)) // the others call only this one of its URLs
	known := strings.HasSuffix(given, ":"+port) && slices.ContainsFunc(own.PeerURLs, func(text string) bool {
		u, err := url.Parse(text)
		same := err == nil && (strings.EqualFold(u.Host, given) || address.IsLoopback(u.Host) && strings.HasPrefix(given, "localhost:"))
		return same && (text == own.PeerURLs[0] || address.IsWildcard(s.cfg.RaftAddr))
	})
	// With -join, the members find each other without etcd's URLs, and so may move.
	if !known && (len(s.cfg.Join) == 0 || address.IsLoopback(given) && !address.IsLoopback(peerAddr(own))) {
		return fmt.Errorf("the data is that of member %s, which the others know as %s, but the flags advertise %s: set --initial-advertise-peer-urls=%s",
			nameOf(own), peerAddr(own), given, own.PeerURLs[0])
	}
	if slices.ContainsFunc(from.Others, func(m etcddata.Member) bool { return m.Name != "" && m.Name == s.cfg.ID && m.Name != own.Name }) {
		return fmt.Errorf("the data is that of member %s, and %s is another member: correct --name", nameOf(own), s.cfg.ID)
	}
	return nil
}

func peerAddrs(members []etcddata.Member) (addrs []string) {
	for _, m := range members {
		addrs = append(addrs, peerAddr(m))
	}
	return addrs
}

// forceGrace is how long a member with --force-new-cluster asks for the others, which may have been
// started at the same time.
const forceGrace = 3 * time.Second

// refuseIfSuperseded fails if a member that --force-new-cluster would leave behind answers, and has
// newer data, has been converted, or would found a cluster too.
func (s *server) refuseIfSuperseded(ctx context.Context) (err error) {
	c := s.conversion
	if len(c.from.Others) == 0 {
		return nil
	}
	defer func() { s.cfg.Peers, s.cfg.Join, err = nil, nil, errors.Join(err, s.closeForPeers()) }()
	if s.cfg.Join = c.join; len(c.join) == 0 {
		s.cfg.Peers = peerAddrs(c.from.Others)
	}
	if err := s.listenForPeers(); err != nil {
		return err
	}
	// Another member that has the flag too must be able to ask this one. This one promises nothing.
	s.gate.form(bootstrap.New(bootstrap.Config{ID: s.id.NodeID, Data: c.data}))
	var silent []string
	for end := time.Now().Add(forceGrace); ; {
		newest, rival := bootstrap.Greeting{Data: c.data}, ""
		silent = nil
		for _, a := range s.peers.Greet(ctx, s.cfg.joinAddrs(), bootstrap.Greeting{}) {
			switch g := a.Greeting; {
			case a.Err != nil:
				silent = append(silent, a.From)
			case g.Data.Supersedes(newest.Data):
				newest = g
			case g.Expect == 0 && g.Data != (bootstrap.Data{}) && !c.data.Supersedes(g.Data) && g.ID < s.id.NodeID:
				rival = g.ID // of equal members with the flag, the first by name continues
			}
		}
		if newest.ID != "" {
			return fmt.Errorf("member %s has newer data than this one (entry %d of term %d, not %d of term %d): use the flag there instead, or stop %[1]s to give up the writes that only it has",
				newest.ID, newest.Data.Index, newest.Data.Term, c.data.Index, c.data.Term)
		}
		if rival != "" {
			return fmt.Errorf("member %s has the flag too, and both would become separate clusters: remove it here, and run keyval rejoin -join ADDR DIR once %[1]s serves", rival)
		}
		if time.Now().After(end) {
			break
		}
		if !tick.Wait(ctx, forceGrace/10) {
			return ctx.Err()
		}
	}
	converted := slices.DeleteFunc(s.peers.Peek(ctx, s.cfg.joinAddrs(), time.Second), func(r membership.Report) bool { return r.Removed })
	for _, r := range converted {
		if r.Leader != nil {
			return fmt.Errorf("%s already leads a keyval cluster: start without the flag, or stop the other members first", r.Leader.ID)
		}
	}
	if len(converted) > 0 {
		return fmt.Errorf("member %s has already been converted, and may have newer data than this one: use the flag there instead, or stop %[1]s to give up the writes that only it has", converted[0].Node.ID)
	}
	if len(silent) > 0 {
		s.log.Warn("continuing without members that do not answer: writes that only they have are lost", "members", silent)
	}
	return ctx.Err()
}

// etcdStopGrace is how long the other members may take to stop, when all are replaced at once.
const etcdStopGrace = 10 * time.Second

// refuseBesideEtcd fails if another member still runs etcd, which may acknowledge further writes.
func (s *server) refuseBesideEtcd(ctx context.Context) error {
	if s.conversion != nil && s.security.Invited() {
		return fmt.Errorf("%s holds etcd's data, which joining another cluster would discard: omit the join token, or set that data aside with keyval rejoin %[1]s", shellword.Quote(s.cfg.Dir))
	}
	running := s.etcdPeers
	for end := time.Now().Add(etcdStopGrace); ; {
		if running = s.runningEtcd(ctx, running); len(running) == 0 {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("etcd still runs at %s, and keyval cannot be in one cluster with it: stop etcd on all members, and then start keyval on each; %s is unchanged",
				strings.Join(running, ", "), s.cfg.Dir)
		}
		select {
		case <-time.After(etcdStopGrace / 20):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// runningEtcd returns the peer URLs at which etcd answers.
func (s *server) runningEtcd(ctx context.Context, urls []string) []string {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conf := &tls.Config{InsecureSkipVerify: true} // nothing is sent, and an answer only stops the start
	if own := s.transportConfig().TLS; own != nil {
		conf.Certificates, conf.GetClientCertificate = own.Certificates, own.GetClientCertificate
	}
	client := &http.Client{
		Transport:     &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	running := make([]string, len(urls))
	var asking sync.WaitGroup
	for i, at := range urls {
		asking.Go(func() {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, at+"/members", nil)
			if err != nil {
				return
			}
			if resp, err := client.Do(req); err == nil {
				if _ = resp.Body.Close(); resp.Header.Get("X-Etcd-Cluster-ID") != "" {
					running[i] = at
				}
			}
		})
	}
	asking.Wait()
	return slices.DeleteFunc(running, func(at string) bool { return at == "" })
}

// forceNewCluster makes this node the only member of its cluster, as keyval recover does. The flag
// tends to stay in configuration files, so it acts again only after a start without it.
func (s *server) forceNewCluster(ctx context.Context) error {
	dir := s.id.Dir
	switch {
	case dir == nil || !s.cfg.EtcdLayout:
		return nil
	case !s.cfg.ForceNewCluster:
		return dir.SetForced(false)
	case dir.Forced() && (s.conversion == nil || s.id.Stateful):
		s.log.Warn("ignoring --force-new-cluster, which has already taken effect: remove it")
		return nil
	case s.conversion != nil && !s.id.Stateful:
		if err := s.refuseIfSuperseded(ctx); err != nil {
			return fmt.Errorf("--force-new-cluster: %w; %s is unchanged", err, s.cfg.Dir)
		}
	case s.id.Stateful:
		if err := s.recoverAlone(ctx); err != nil {
			return fmt.Errorf("--force-new-cluster: %w", err)
		}
	}
	return dir.SetForced(true)
}

func (s *server) recoverAlone(ctx context.Context) error {
	state, err := s.readStoredState()
	if err != nil {
		return fmt.Errorf("%w: run keyval log verify %s for details", err, shellword.Quote(s.cfg.Dir))
	}
	var others []string
	for _, m := range state.Members {
		if m.ID != s.id.NodeID {
			others = append(others, m.RaftAddr)
		}
	}
	if len(others) == 0 && len(state.Members) == 1 && state.ClusterID == s.id.ClusterID && !s.lostLog {
		return nil
	}
	if len(state.Members) == len(others) {
		return errors.New("this node has no record of being a member: use another node's directory")
	}
	if err := s.refuseIfLed(ctx, others); err != nil {
		return err
	}
	newCA, err := ports.NeedsNewCA(s.id.Dir.Path())
	if err != nil {
		return err
	}
	id := rand.Text()
	if err := (datadir.Recovery{ClusterID: id, Index: state.Index, Term: state.Term}).Write(s.id.Dir); err != nil {
		return err
	}
	if err := state.ForceNewCluster(id, node.Peer{ID: s.id.NodeID, RaftAddr: s.cfg.peerRaftAddr()}, s.id.Snapshots); err != nil {
		return err
	}
	if newCA {
		if err := ports.ReplaceLostCA(s.id.Dir.Path()); err != nil {
			return err
		}
		s.log.Warn("this node had no CA key, so the cluster has a new CA: clients need it or new token files, and nodes a new join token", "ca", s.cfg.securityFolder().CA())
	}
	s.id.ClusterID = id
	s.log.Warn("this node is now the only member of a new cluster: writes that only the others had are lost, and they can join after keyval rejoin DIR", "cluster", id)
	for _, name := range state.Archives {
		s.log.Warn("an archive may have writes that this node lacks: if keyval archive list shows a later revision, restore it with keyval restore -access -archive URL -timeline ID",
			"archive", name, "timeline", state.ClusterID, "revision", state.Revision)
	}
	if err := s.id.Dir.Recover(id); err != nil {
		return err
	}
	timeline.RecordRecovery(s.id.Dir.TimelineDir(), s.id.NodeID, id, state.Revision, s.log)
	return nil
}

func (s *server) readStoredState() (*node.StoredState, error) {
	all, err := s.id.Snapshots.List()
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return node.ReadStoredState(nil, nil, s.id.Store)
	}
	meta, state, err := s.id.Snapshots.Open(all[0].ID)
	if err != nil {
		return nil, err
	}
	defer state.Close() //nolint:errcheck // it is only read
	return node.ReadStoredState(meta, state, s.id.Store)
}

// refuseIfLed fails if the members at these Raft addresses have a leader without this node.
func (s *server) refuseIfLed(ctx context.Context, raftAddrs []string) (err error) {
	defer func(peers []string) { s.cfg.Peers, err = peers, errors.Join(err, s.closeForPeers()) }(s.cfg.Peers)
	s.cfg.Peers = raftAddrs
	if err := s.listenForPeers(); err != nil {
		return err
	}
	for _, r := range s.peers.Peek(ctx, s.cfg.peerAddrs(), membership.RequestTimeout) {
		if r.ClusterID == s.id.ClusterID && r.Leader != nil && r.Leader.ID != s.id.NodeID {
			return fmt.Errorf("the cluster is not lost, and %s leads it: start without the flag, or stop the other members first", r.Leader.ID)
		}
		if r.ClusterID == s.id.ClusterID && s.lostLog {
			return fmt.Errorf("this node's Raft log is gone, but %s has its whole log: use the flag there instead, or stop %[1]s to give up the writes that only it has", r.Node.ID)
		}
	}
	return nil
}
