package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node/internal/peers"
)

func TestElectionsAreCounted(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		before := nodes[1].Status().LeaderChanges
		if before == 0 {
			t.Error("a follower has not counted who leads")
		}
		net.kill(nodes[0])
		next := net.leader()
		time.Sleep(time.Second)
		stood := nodes[1].Status().Elections + nodes[2].Status().Elections
		if now := nodes[1].Status().LeaderChanges; now <= before || stood == 0 {
			t.Errorf("after another election there were %d leaders and %d candidacies, before it %d leaders", now, stood, before)
		}
		ships := nodes[1].Status().Leaderships
		if len(ships) < 3 || ships[0].Leader != next.ID() || ships[0].Term != next.Term() || ships[1].Leader != "" || ships[2].Leader != "n0" ||
			ships[0].Since.Before(ships[1].Since) {
			t.Errorf("a follower remembers that these led: %+v", ships)
		}
		unanswered := func(id string) uint64 {
			for _, m := range next.Cluster().Members {
				if m.ID == id {
					return m.Unanswered
				}
			}
			return 0
		}
		dead, other := unanswered("n0"), unanswered(nodes[1].ID())+unanswered(nodes[2].ID())
		time.Sleep(10 * time.Second)
		if now := unanswered("n0"); now == dead {
			t.Errorf("%d requests to a dead member failed, and no more do", now)
		}
		if now := unanswered(nodes[1].ID()) + unanswered(nodes[2].ID()); now != other {
			t.Errorf("%d requests to a member that lives failed meanwhile", now-other)
		}
	})
}

// A diverged node is distinguished from the correct ones until it is repaired, even during writes
// and with one of the others down.
func TestDivergence(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		wrong := nodes[2]
		compare := func() {
			for _, n := range nodes {
				others := map[string]map[uint64]uint64{}
				for _, o := range nodes {
					if o != n && o.up {
						others[o.ID()] = o.Checksums()
					}
				}
				n.CompareStates(others)
			}
		}
		write := func(writes int) {
			for i := range writes {
				net.put(net.leader(), fmt.Sprint("key", i), "value")
			}
		}
		expect := func(when string, n *testNode, reason string, from ...string) {
			t.Helper()
			checks := n.Ready()
			if c := checks[len(checks)-1]; c.Name != "state" || c.OK != (reason == "") || !strings.Contains(c.Reason, reason) {
				t.Errorf("%s: %s has the check %+v, want the reason %q", when, n.ID(), c, reason)
			}
			if got := n.Status().DivergedFrom; !slices.Equal(got, from) {
				t.Errorf("%s: %s diverged from %q, want %q", when, n.ID(), got, from)
			}
		}

		awaitAll := func() {
			for _, n := range nodes {
				net.await("all entries on "+n.ID(), func() bool { return n.State().Revision() == net.leader().State().Revision() })
			}
		}

		write(2 * checkpointEvery)
		awaitAll()
		compare()
		for _, n := range nodes {
			expect("at first", n, "")
			for _, o := range nodes {
				if o != n && n.peerState(o.raftID()).Comparison.Index == 0 {
					t.Errorf("%s was not compared with %s", n.ID(), o.ID())
				}
			}
		}

		state := wrong.State()
		index, term := state.Index()
		state.Apply(index, term, []*pb.Command{command.Write(command.Put([]byte("stray"), nil))})
		write(checkpointEvery)
		newest, _ := net.leader().State().Index()
		for _, n := range nodes {
			net.await("all entries on "+n.ID(), func() bool {
				applied, _ := n.State().Index()
				return applied >= newest
			})
		}
		net.isolate(wrong) // so that only checkpoints are at the same index
		write(3)
		compare()
		expect("with a stray write", nodes[0], "", "n2")
		expect("with a stray write", nodes[1], "", "n2")
		expect("with a stray write", wrong, "differs from that of the majority (n0, n1): stop it", "n0", "n1")

		nodes[0].peers.NoteComparison("n1", peers.Comparison{}) // as if it had started again while n1 is down
		nodes[0].CompareStates(map[string]map[uint64]uint64{"n2": wrong.Checksums()})
		expect("without a majority", nodes[0], "no majority to decide which is correct", "n2")

		net.kill(wrong)
		nodes[2] = net.join(net.config("n2"))
		write(1)
		awaitAll()
		compare()
		for _, n := range nodes {
			expect("after it joined again", n, "")
		}
	})
}
