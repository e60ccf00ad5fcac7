package rejoin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/snapshots"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/timeline"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/client/api"
)

// A Target is a cluster with a confirmed leader.
type Target struct {
	Leader api.Status

	request Request
	with    credential
	reports []membership.Report // of the cluster's nodes, the leader first
}

// NeedsToken reports whether the node's next start needs a join token that has not been tried.
func (t *Target) NeedsToken() bool { return t.with == byCertificate }

// Risk returns why the node may hold writes that the cluster lacks, or "". lastIndex and lastTerm are
// those of its newest log entry, or 0 if it cannot be read.
//
// The leader of the node's own cluster has every committed write, unless its disks were rolled back.
func (t *Target) Risk(lastIndex, lastTerm uint64) string {
	dir, own, leader := t.request.Dir, t.request.ClusterID(), t.Leader
	snapshot, _ := snapshots.Newest(dir.SnapshotBase()) // 0 if they cannot be listed
	switch index, revision := max(lastIndex, snapshot), timeline.AppliedRevision(dir.TimelineDir(), 0); {
	case !dir.HasData():
	case dir.HasEtcdData():
		return "it holds etcd's data"
	case dir.Marker().Joining && index == 0:
	case own == "":
		return "the cluster that its data is from is unknown"
	case own != leader.ClusterID:
		return "its data is from cluster " + own
	case slices.Contains(leader.DivergedFrom, t.request.nodeID()):
		return "its state differs from the leader's"
	case revision > leader.Revision:
		return fmt.Sprintf("it has reached revision %d, and the leader only %d", revision, leader.Revision)
	case index > leader.CommitIndex || lastTerm > leader.Term:
		return fmt.Sprintf("its log goes beyond the leader's, which ends at entry %d of term %d", leader.CommitIndex, leader.Term)
	}
	return ""
}

// Apply sets the node's data aside, as [datadir.Dir.SetAside] does. With saveToken, the next start
// does not need the token of the request.
func (t *Target) Apply(saveToken bool) (folder string, err error) {
	old := t.request.Record
	r := Record{
		ClusterID: t.Leader.ClusterID, NodeID: cmp.Or(t.request.Dir.Marker().NodeID, old.NodeID), Rejoining: true,
		Link: old.Link,
	}
	for _, report := range t.reports {
		if strings.HasPrefix(report.At, membership.RaftScheme) {
			report.At = report.Node.HTTPAddr
		}
		r.HTTPAddrs, r.RaftAddrs = Merge(r.HTTPAddrs, report.At), Merge(r.RaftAddrs, report.Node.RaftAddr)
	}
	if r.ClusterID == old.ClusterID { // members that are down now may be the ones that are up later
		r.HTTPAddrs, r.RaftAddrs = Merge(r.HTTPAddrs, old.HTTPAddrs...), Merge(r.RaftAddrs, old.RaftAddrs...)
	}
	if saveToken && t.with == byToken {
		r.Token = t.request.Token.String()
	}
	return t.request.Dir.SetAside(datadir.Rejoin{ClusterID: r.ClusterID, NodeID: r.NodeID, KeepCA: t.with == byCAKey, Peers: r.encode()})
}

// Merge returns addrs followed by the non-empty addresses in more that it lacks.
func Merge(addrs []string, more ...string) []string {
	addrs = slices.Clone(addrs)
	for _, addr := range more {
		if addr != "" && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}
