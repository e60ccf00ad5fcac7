package node

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// plainLink has no pre-vote, so that requests for votes reach the other cluster.
type plainLink struct{ raft.Transport }

// droppingLink drops the deprecated fields. Like those of an older release, its requests have no tag.
type droppingLink struct{ raft.Transport }

func (l droppingLink) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	c := *args
	c.Leader = nil //nolint:staticcheck // deprecated, and still sent
	return l.Transport.AppendEntries(id, target, &c, resp)
}

func (droppingLink) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (l droppingLink) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	c := *args
	c.Candidate = nil //nolint:staticcheck // deprecated, and still sent
	return l.Transport.RequestVote(id, target, &c, resp)
}

// lockedBuffer is a log that can be read while nodes write to it.
type lockedBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// Members lose their directories and form a new cluster, at the addresses that the old one still calls.
func TestClustersStayApart(t *testing.T) {
	for _, tt := range []struct {
		name    string
		wiped   int
		dropped bool
	}{
		{name: "one node", wiped: 1},
		{name: "two nodes", wiped: 2},
		{name: "no tags", wiped: 1, dropped: true},
		{name: "no tags and two nodes", wiped: 2, dropped: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, old *network) {
				old.wrap = func(l raft.LoopbackTransport) raft.Transport {
					if tt.dropped {
						return droppingLink{l}
					}
					return plainLink{l}
				}
				for _, n := range old.cluster(2*tt.wiped + 1)[:tt.wiped] {
					old.kill(n)
				}
				leader := old.leader()
				old.put(leader, "old", "1")

				fresh := &network{t: t, nodes: map[string]*testNode{}}
				defer fresh.stop()
				var log lockedBuffer
				for i := range tt.wiped {
					cfg := fresh.config(fmt.Sprint("n", i))
					cfg.ClusterID, cfg.Logger = "cluster-2", slog.New(slog.NewTextHandler(&log, nil))
					if cfg.Bootstrap = i == 0; cfg.Bootstrap {
						fresh.start(cfg)
					} else {
						fresh.join(cfg)
					}
				}
				fresh.put(fresh.leader(), "new", "1")
				term := fresh.leader().Term()
				for _, n := range fresh.nodes {
					old.heal(n)
				}
				// The successor asks for votes that even a node with a leader grants, and sends entries at once.
				leader.HandOver()
				time.Sleep(5 * time.Second)
				leader = old.leader()
				old.put(leader, "old", "2")
				if err := leader.Reach("n0"); !tt.dropped && (err == nil || !strings.Contains(err.Error(), "another cluster, cluster-2")) {
					t.Errorf("probe: got %v, want the other cluster's id", err)
				}

				// The rest of the old cluster can get a majority only from the new one.
				old.kill(leader)
				time.Sleep(10 * time.Second)
				for _, n := range old.nodes {
					if n.up && n.raft.State() == raft.Leader {
						t.Errorf("%s leads with the other cluster's votes", n.ID())
					}
				}
				for _, n := range fresh.nodes {
					if got := fmt.Sprintf("%s/%s", n.Get([]byte("old")).Value, n.Get([]byte("new")).Value); got != "/1" || n.Term() != term {
						t.Errorf("%s has the values %s in term %d, want /1 in term %d", n.ID(), got, n.Term(), term)
					}
				}
				if !strings.Contains(log.String(), "requests of another cluster") || strings.Contains(log.String(), "drops the field") != tt.dropped {
					t.Errorf("wrong warnings:\n%s", log.String())
				}
			})
		})
	}
}

// A node that is the only voter in its configuration, for a while, still accepts its own leader.
func TestFounderIsReplacedWithoutTags(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.wrap = func(l raft.LoopbackTransport) raft.Transport { return droppingLink{l} }
		founder := net.cluster(3)[0]
		net.kill(founder)
		net.put(net.leader(), "k", "1")

		// The founder's replacement has received only the first entry, and knows no leader.
		cfg := net.config("n0")
		r := cfg.Record()
		r.Announce = true
		net.await("the announcement", func() bool {
			_, err := net.leader().Join(t.Context(), r)
			return err == nil
		})
		var first raft.Log
		if err := errors.Join(founder.cfg.Store.GetLog(1, &first), cfg.Store.StoreLog(&first), cfg.Store.Set([]byte(joinedKey), []byte(testCluster))); err != nil {
			t.Fatal(err)
		}
		n := net.start(cfg)
		r.Announce = false
		if _, err := net.leader().Join(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		net.awaitKey(n, "k", "1")
	})
}

func TestFollowsUnknownLeaderWithoutTags(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.wrap = func(l raft.LoopbackTransport) raft.Transport { return droppingLink{l} }
		nodes := net.cluster(3)
		behind := nodes[2]
		net.isolate(behind)
		next := net.join(net.config("n3"))
		net.isolate(behind)
		net.await("the transfer", func() bool {
			_ = net.leader().raft.LeadershipTransferToServer(next.raftID(), next.trans.LocalAddr()).Error() // it is repeated
			return next.raft.State() == raft.Leader
		})
		if got := len(behind.servers()); got != 3 {
			t.Fatalf("the isolated node knows %d members, want 3", got)
		}
		net.heal(behind)
		net.put(net.leader(), "k", "1")
		net.awaitKey(behind, "k", "1")
	})
}
