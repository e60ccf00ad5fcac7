package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/rafttransport"
)

// A Listing is how etcd's API lists a node. The URLs are only text, separated by commas.
type Listing struct {
	PeerURLs, ClientURLs string

	// Advertised means that the peer URLs were given explicitly, as they are for a member of a
	// cluster that may grow.
	Advertised bool
}

func (c Config) hasEtcdFlags() bool { return c.Listing != Listing{} }

// The start script of Bitnami's image runs a restarted member until it logs one of these messages of
// etcd.
const (
	etcdConnected = "established TCP streaming connection with remote peer"
	etcdRemoved   = "the member has been permanently removed from the cluster"
)

// logConnected logs once that the node is a member and in contact with others.
func (s *server) logConnected(ctx context.Context) {
	if !s.cfg.hasEtcdFlags() {
		return
	}
	for !s.node.CaughtUp() {
		if !tick.Wait(ctx, 250*time.Millisecond) {
			return
		}
	}
	if c := s.node.Cluster(); len(c.Members) > 1 {
		s.log.Info(etcdConnected, "node", s.id.nodeID, "leader", c.Leader)
	}
}

// An installer that grows a cluster leaves the first member's flags as they were: they name only that
// member. If it loses its data directory, only the calls of the others show that it has a cluster. It
// therefore listens for them before it founds one, and stops if they come soon afterwards.

// listenForCluster makes a node without data and without peers join the cluster that calls it, if
// there is one.
func (s *server) listenForCluster(ctx context.Context) error {
	if !s.cfg.hasEtcdFlags() || s.cfg.ForceNewCluster || len(s.cfg.Join)+len(s.cfg.Peers) > 0 {
		return nil
	}
	if s.cfg.Listing.Advertised && !s.cfg.isSecured() { // a secured node has no certificate yet
		caller, err := s.awaitCall(ctx)
		if err != nil {
			return err
		}
		if caller != "" {
			s.log.Warn("this node has no data, but a cluster lists it as a member: joining that cluster instead of founding one", "caller", caller)
			s.cfg.Peers = []string{caller}
			s.security.SetJoinAddrs(s.joinAddrs())
			return nil
		}
	}
	s.claims.first = make(chan claim, 1)
	return nil
}

// awaitCall returns the Raft address of a node that sends this one a request, or "". A leader sends one
// at least once per heartbeat timeout. The transport admits only callers that name this node.
func (s *server) awaitCall(ctx context.Context) (caller string, err error) {
	c := s.transportConfig()
	c.ClusterID = ""
	t, err := s.startTransport(c)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	if _, finds := t.(rafttransport.Locator); !finds {
		return "", nil
	}
	s.gate.wait("this node is checking that no cluster lists it as a member")
	select {
	case rpc := <-t.Consumer():
		rpc.Respond(nil, errors.New("this node has lost its data, and is about to join again"))
		if request, ok := rpc.Command.(raft.WithRPCHeader); ok {
			caller = string(t.DecodePeer(request.GetRPCHeader().Addr))
		}
		return caller, nil
	case <-time.After(s.cfg.Raft.HeartbeatTimeout):
		return "", nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// trialPeriod is how long a new cluster with one member gives way to another that lists this node. It
// covers machines that boot together. Later, a stray caller must not stop the cluster.
const trialPeriod = 10 * time.Minute

// contestedName is the file that keeps a node from serving the cluster that it should not have founded.
const contestedName = "contested"

// watchClaims stops the node if another cluster claims it within trialPeriod, unless its own has grown.
func (s *server) watchClaims(ctx context.Context) {
	if s.claims.first == nil {
		return
	}
	select {
	case c := <-s.claims.first:
		if len(s.node.Cluster().Members) > 1 {
			return
		}
		why := fmt.Sprintf("this node founded a new cluster, but node %s of cluster %s lists it as a member, so it has probably lost its data", c.peer, c.cluster)
		if s.id.dir == nil {
			s.fail(errors.New(why + ": restart it to join that cluster"))
			return
		}
		err := datadir.WriteFile(s.contestedFile(), []byte(why))
		s.fail(errors.Join(s.contestedError(why), err))
	case <-time.After(trialPeriod):
	case <-ctx.Done():
	}
}

// checkContested refuses to start a node that watchClaims has stopped, since supervisors restart it.
func (s *server) checkContested() error {
	if s.id.dir == nil {
		return nil
	}
	why, err := os.ReadFile(s.contestedFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return s.contestedError(string(why))
}

func (s *server) contestedFile() string { return filepath.Join(s.id.dir.Path(), contestedName) }

func (s *server) contestedError(why string) error {
	return fmt.Errorf("%s: to join that cluster, run keyval rejoin -join ADDR %s with the client address of one of its nodes, and start again; to keep the new cluster, delete %s", why, s.cfg.Dir, s.contestedFile())
}
