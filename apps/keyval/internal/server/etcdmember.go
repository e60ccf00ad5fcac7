package server

import (
	"context"
	"time"

	"github.com/forkbikash/keyval/core/tick"
)

// A Listing is how etcd's API lists a node. The URLs are only text, separated by commas.
type Listing struct {
	PeerURLs, ClientURLs string

	// Advertised means that the peer URLs were given explicitly, as they are for a member of a
	// cluster that may grow.
	Advertised bool

	// DefaultName means that --name was not given, so Config.ID is etcd's default.
	DefaultName bool
}

// HasEtcdFlags reports whether the node was started with keyval etcd.
func (c Config) HasEtcdFlags() bool { return c.Listing != Listing{} }

// The start script of Bitnami's image runs a restarted member until it logs one of these messages of
// etcd.
const (
	etcdConnected = "established TCP streaming connection with remote peer"
	etcdRemoved   = "the member has been permanently removed from the cluster"
)

// logConnected logs once that the node is a member and in contact with others.
func (s *server) logConnected(ctx context.Context) {
	if !s.cfg.HasEtcdFlags() {
		return
	}
	for !s.node.CaughtUp() {
		if !tick.Wait(ctx, 250*time.Millisecond) {
			return
		}
	}
	if c := s.node.Cluster(); len(c.Members) > 1 {
		s.log.Info(etcdConnected, "node", s.id.NodeID, "leader", c.Leader)
	}
}
