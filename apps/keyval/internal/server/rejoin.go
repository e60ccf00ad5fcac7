package server

import (
	"context"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/tick"
)

// prepareRejoin finishes an interrupted keyval rejoin. For a node whose data was set aside, it replaces
// the flags that would found a cluster with those that join the one that was confirmed then.
func (s *server) prepareRejoin(context.Context) error {
	c := &s.cfg
	if c.InMemory() {
		return nil
	}
	folder, finished, err := datadir.FinishSetAside(c.Dir)
	if err != nil {
		return err
	}
	if finished {
		s.log.Info("finished setting this node's data aside", "dir", folder)
	}
	s.record = rejoin.ReadRecord(c.Dir)
	if d, err := datadir.Inspect(c.Dir); err != nil || d.Marker().ClusterID != s.record.ClusterID {
		s.record = rejoin.Record{} // opening the directory reports any error
	}
	if !s.record.Rejoining {
		return nil
	}
	c.BootstrapExpect, c.expectErr = 0, nil
	switch own, _ := c.securityFolder().Authority(); { // the start reports a damaged key
	case own != nil:
		c.JoinToken, c.tokenErr = pinned.Token{}, nil
	case s.record.Token != "" && !c.skipSavedToken:
		s.otherToken = c.JoinToken.Secret != "" && c.JoinToken != s.record.SavedToken()
		c.JoinToken, c.tokenErr = s.record.SavedToken(), nil
	}
	if c.PeerPort && len(c.Join) == 0 && !c.isSecured() {
		c.Peers = rejoin.Merge(s.record.RaftAddrs, c.Peers...)
		return nil
	}
	var urls []string
	for _, addr := range s.record.HTTPAddrs {
		urls = append(urls, "http://"+addr)
	}
	c.Join, c.Peers = rejoin.Merge(urls, c.Join...), nil
	return nil
}

// IsAlone reports whether the node knows of no other, from its settings or from its last run.
func (c Config) IsAlone() bool {
	return len(c.joinAddrs()) == 0 && (c.InMemory() || len(rejoin.ReadRecord(c.Dir).HTTPAddrs) == 0)
}

// findRecordedCluster waits for the cluster that keyval rejoin has confirmed, and from then on ignores the
// nodes of others. The usual flags may name some, as when several nodes were recovered.
func (s *server) findRecordedCluster(ctx context.Context) error {
	want := s.record.ClusterID
	find := func(addr string) error {
		id, err := s.peers.ClusterID(ctx, addr)
		if err != nil || id == want {
			return err
		}
		return fmt.Errorf("%s belongs to cluster %s, but this node is to rejoin cluster %s: if that one is gone, stop this node and run keyval rejoin -join %[5]s %[4]s",
			strings.TrimPrefix(addr, membership.RaftScheme), id, want, shellword.Quote(s.cfg.Dir), joinArg(addr))
	}
	if err := s.peers.Retry(ctx, s.joinAddrs(), find); err != nil {
		return err
	}
	var others []string
	for _, r := range s.peers.Peek(ctx, s.joinAddrs(), time.Second) {
		if r.ClusterID != want {
			others = append(others, r.At)
		}
	}
	s.cfg.Join = slices.DeleteFunc(s.cfg.Join, func(url string) bool { return slices.Contains(others, strings.TrimPrefix(url, "http://")) })
	s.cfg.Peers = slices.DeleteFunc(s.cfg.Peers, func(addr string) bool { return slices.Contains(others, membership.RaftScheme+addr) })
	s.security.SetJoinAddrs(s.joinAddrs())
	return nil
}

// joinArg returns the argument of keyval rejoin -join for the node at addr. A Raft address will not do.
func joinArg(addr string) string {
	if strings.HasPrefix(addr, membership.RaftScheme) {
		return "CLIENT-ADDR"
	}
	return addr
}

// logSetAside names the data from before a rejoin, in case the cluster never answers.
func (s *server) logSetAside() {
	if s.id.Dir == nil {
		return
	}
	if folder := s.id.Dir.LastSetAside(); folder != "" {
		s.log.Info("this node's earlier data was set aside: if its cluster is lost for good, stop the node and run keyval recover on that folder", "dir", folder)
	}
}

// keepRecord notes in the data directory how to reach the other members, whenever that changes.
func (s *server) keepRecord(ctx context.Context) {
	if s.id.Dir == nil {
		return
	}
	link, written, failed := s.cfg.link(), s.record, false
	for {
		if now, ok := s.currentRecord(link); ok && !reflect.DeepEqual(now, written) {
			err := now.Write(s.id.Dir.Path())
			if err == nil {
				written = now
			} else if !failed {
				s.log.Warn("cannot note the other members' addresses, which keyval rejoin uses", "error", err)
			}
			failed = err != nil
		}
		if ctx.Err() != nil {
			return
		}
		tick.Wait(ctx, recordInterval) // look once more when the node stops
	}
}

// recordInterval is how often a node compares its record with the members.
const recordInterval = 250 * time.Millisecond

// currentRecord reports false while the node may not know the current members.
func (s *server) currentRecord(link rejoin.Link) (rejoin.Record, bool) {
	if !s.node.CaughtUp() || !s.node.Recorded() {
		return rejoin.Record{}, false
	}
	r := rejoin.Record{
		Standing: datadir.Standing{ClusterID: s.id.ClusterID, NodeID: s.id.NodeID, Incarnation: s.id.Incarnation},
		Link:     link, ListenHTTP: s.cfg.HTTPAddr, ListenRaft: s.cfg.RaftAddr,
	}
	for _, m := range s.node.Cluster().Members {
		if m.ID != s.id.NodeID {
			r.HTTPAddrs, r.RaftAddrs = rejoin.Merge(r.HTTPAddrs, m.HTTPAddr), rejoin.Merge(r.RaftAddrs, m.RaftAddr)
		}
	}
	return s.cfg.withJoinAddrs(r), true
}

// withJoinAddrs adds the addresses from the flags to r.
func (c Config) withJoinAddrs(r rejoin.Record) rejoin.Record {
	for _, addr := range c.joinAddrs() {
		if peer, isRaft := strings.CutPrefix(addr, membership.RaftScheme); isRaft {
			r.RaftAddrs = rejoin.Merge(r.RaftAddrs, peer)
		} else {
			r.HTTPAddrs = rejoin.Merge(r.HTTPAddrs, addr)
		}
	}
	return r
}

// link returns the settings with which the node calls others, for use in any working directory.
func (c Config) link() rejoin.Link {
	f := c.files()
	for _, name := range []*string{&f.Raft.CA, &f.Raft.Cert, &f.Raft.Key, &f.HTTP.Cert, &f.HTTP.Key, &f.HTTP.Clients} {
		if abs, err := filepath.Abs(*name); err == nil && *name != "" {
			*name = abs
		}
	}
	return rejoin.Link{Files: f, Transport: c.Transport, PeerPort: c.PeerPort, RaftBind: c.RaftAddr, RaftAddr: c.peerRaftAddr(), HTTPAddr: c.peerHTTPAddr()}
}
