package identity

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/core/tick"
)

// findRecordedCluster waits for the cluster that keyval rejoin has confirmed, and from then on ignores the
// nodes of others. The usual flags may name some, as when several nodes were recovered.
func (m *Manager) findRecordedCluster(ctx context.Context) error {
	want := m.cfg.Record.ClusterID
	find := func(addr string) error {
		id, err := m.peers.ClusterID(ctx, addr)
		if err != nil || id == want {
			return err
		}
		return fmt.Errorf("%s belongs to cluster %s, but this node is to rejoin cluster %s: if that one is gone, stop this node and run keyval rejoin -join %[5]s %[4]s",
			strings.TrimPrefix(addr, membership.RaftScheme), id, want, shellword.Quote(m.cfg.Dir), joinArg(addr))
	}
	if err := m.peers.Retry(ctx, m.host.JoinAddrs(), find); err != nil {
		return err
	}
	var others []string
	for _, r := range m.peers.Peek(ctx, m.host.JoinAddrs(), time.Second) {
		if r.ClusterID != want {
			others = append(others, r.At)
		}
	}
	m.cfg.Join = slices.DeleteFunc(m.cfg.Join, func(url string) bool { return slices.Contains(others, strings.TrimPrefix(url, "http://")) })
	m.cfg.Peers = slices.DeleteFunc(m.cfg.Peers, func(addr string) bool { return slices.Contains(others, membership.RaftScheme+addr) })
	m.host.SetJoinAddrs(m.host.JoinAddrs())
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
func (m *Manager) logSetAside() {
	if m.self.Dir == nil {
		return
	}
	if folder := m.self.Dir.LastSetAside(); folder != "" {
		m.log.Info("this node's earlier data was set aside: if its cluster is lost for good, stop the node and run keyval recover on that folder", "dir", folder)
	}
}

// keepRecord notes in the data directory how to reach the other members, whenever that changes.
func (m *Manager) keepRecord(ctx context.Context) {
	if m.self.Dir == nil {
		return
	}
	written, failed := m.cfg.Record, false
	for {
		if now, ok := m.currentRecord(); ok && !reflect.DeepEqual(now, written) {
			err := now.Write(m.self.Dir.Path())
			if err == nil {
				written = now
			} else if !failed {
				m.log.Warn("cannot note the other members' addresses, which keyval rejoin uses", "error", err)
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
func (m *Manager) currentRecord() (rejoin.Record, bool) {
	if !m.node.CaughtUp() || !m.node.Recorded() {
		return rejoin.Record{}, false
	}
	r := rejoin.Record{
		ClusterID: m.self.ClusterID, NodeID: m.self.NodeID, Incarnation: m.self.Incarnation,
		Link: m.cfg.Link, ListenHTTP: m.cfg.HTTPBind, ListenRaft: m.cfg.Link.RaftBind,
	}
	for _, member := range m.node.Cluster().Members {
		if member.ID != m.self.NodeID {
			r.HTTPAddrs, r.RaftAddrs = rejoin.Merge(r.HTTPAddrs, member.HTTPAddr), rejoin.Merge(r.RaftAddrs, member.RaftAddr)
		}
	}
	return r.With(m.host.JoinAddrs()), true
}
