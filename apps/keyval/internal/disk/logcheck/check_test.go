package logcheck

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/snapshots"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/memstore"
)

// testNode is a member of cluster c1. Its methods do what a running node or an accident would.
type testNode struct {
	t     *testing.T
	dir   *datadir.Dir
	store logstore.Store
}

func newNode(t *testing.T, id string) *testNode {
	t.Helper()
	dir, err := datadir.Open(t.TempDir(), datadir.Options{NodeID: id, LogStore: "bolt"})
	n := &testNode{t, dir, memstore.New()}
	n.must(err)
	t.Cleanup(func() { n.must(dir.Close()) })
	n.must(errors.Join(dir.SetCluster("c1"), dir.SetMember(true)))
	return n
}

func (n *testNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *testNode) stamp() { n.must(Stamp(n.dir, n.store)) }

func (n *testNode) setTerm(term uint64) { n.must(n.store.SetUint64([]byte(termKey), term)) }

// admission returns the command that records the node's current incarnation.
func (n *testNode) admission() *pb.Command {
	m := n.dir.Marker()
	return command.SetMember(&pb.Member{Id: m.NodeID, Incarnation: m.Incarnation})
}

// log saves a term and appends entries of it, up to 20. Entry 2 admits the node.
func (n *testNode) log(term, first uint64) {
	n.setTerm(term)
	for i := first; i <= 20; i++ {
		c := command.Write(command.Put([]byte("key"), nil))
		if i == 2 {
			c = n.admission()
		}
		data, err := command.Append(nil, c)
		n.must(errors.Join(err, n.store.StoreLog(&raft.Log{Index: i, Term: term, Data: data})))
	}
}

func (n *testNode) snapshot(term, index uint64, cluster string) {
	state := fsm.New()
	state.Apply(index, term, []*pb.Command{command.InitCluster(cluster), n.admission()})
	to, err := snapshots.Open(n.dir.SnapshotBase(), slog.New(slog.DiscardHandler))
	n.must(err)
	_, trans := raft.NewInmemTransport("")
	sink, err := to.Create(1, index, term, raft.Configuration{}, 1, trans)
	n.must(err)
	pinned := state.Snapshot()
	defer pinned.Release()
	_, err = pinned.WriteTo(sink)
	n.must(errors.Join(err, sink.Close()))
}

// catchUp writes peers.json, as this release or an earlier one does.
func (n *testNode) catchUp(released bool) {
	m := n.dir.Marker()
	r := rejoin.Record{ClusterID: m.ClusterID, NodeID: m.NodeID}
	if !released {
		r.Incarnation = m.Incarnation
	}
	n.must(r.Write(n.dir.Path()))
}

// run leaves entries 1 to 20 of term 3.
func (n *testNode) run() {
	n.stamp()
	n.log(3, 1)
	n.catchUp(false)
}

func (n *testNode) runReleased() {
	n.log(3, 1)
	n.catchUp(true)
}

func (n *testNode) loseLog() (lost logstore.Store) {
	lost, n.store = n.store, memstore.New()
	return lost
}

// joinAnew loses the log, and joins as a new incarnation.
func (n *testNode) joinAnew() (lost logstore.Store) {
	n.must(errors.Join(n.dir.Renew(""), n.dir.SetMember(true)))
	return n.loseLog()
}

// recoverAt makes the node a member of cluster c2.
func (n *testNode) recoverAt(index uint64) {
	n.must(datadir.Recovery{ClusterID: "c2", Index: index, Term: 3}.Write(n.dir))
	n.snapshot(3, index+1, "c2")
	n.must(n.dir.Recover("c2"))
}

func (n *testNode) convert() {
	n.must(os.WriteFile(filepath.Join(n.dir.Path(), "converting"), nil, 0o600))
	n.snapshot(1, 1, "c1")
}

func (n *testNode) copyFile(name string, from *testNode) {
	b, err := os.ReadFile(filepath.Join(from.dir.Path(), name))
	n.must(errors.Join(err, os.WriteFile(filepath.Join(n.dir.Path(), name), b, 0o600)))
}

func TestCheckPasses(t *testing.T) {
	for name, setUp := range map[string]func(n *testNode){
		"new directory":         func(*testNode) {},
		"healthy":               func(n *testNode) { n.run(); n.snapshot(3, 10, "c1") },
		"released":              func(n *testNode) { n.runReleased(); n.snapshot(3, 10, "c1") },
		"no state is left":      func(n *testNode) { n.run(); n.loseLog() },
		"interrupted bootstrap": func(n *testNode) { n.stamp(); n.setTerm(1); n.must(n.dir.Renew("")) },
		"installed snapshot":    func(n *testNode) { n.stamp(); n.setTerm(3); n.snapshot(3, 10, "c1"); n.catchUp(false) },
		"interrupted install":   func(n *testNode) { n.run(); n.snapshot(3, 30, "c1") },
		"interrupted join":      func(n *testNode) { n.run(); n.joinAnew(); n.stamp(); n.setTerm(3) },
		"interrupted join after an upgrade": func(n *testNode) {
			n.runReleased()
			n.joinAnew()
			n.stamp()
			n.setTerm(3)
		},
		"released node that only knows its predecessor": func(n *testNode) {
			n.log(3, 1)
			n.store = n.joinAnew()
		},
		"released node that went on after the loss": func(n *testNode) { n.snapshot(3, 10, "c1"); n.log(1, 11) },
		"joined anew under an earlier release":      func(n *testNode) { n.run(); n.joinAnew(); n.runReleased() },
		"migrated by an earlier release": func(n *testNode) {
			n.run()
			m, err := n.dir.BeginMigration("wal", "")
			n.must(errors.Join(err, n.dir.Switch(m)))
			n.loseLog()
			n.log(3, 1)
		},
		"released node that is catching up after keyval rejoin": func(n *testNode) {
			n.log(3, 1)
			n.store = n.joinAnew()
			n.must(rejoin.Record{ClusterID: "c1", Rejoining: true}.Write(n.dir.Path()))
		},
		"recovered":               func(n *testNode) { n.run(); n.recoverAt(20) },
		"recovered without a log": func(n *testNode) { n.run(); n.loseLog(); n.recoverAt(10) },
		"interrupted recovery":    func(n *testNode) { n.run(); n.recoverAt(20); n.must(n.dir.Recover("c1")) },
		"interrupted conversion":  (*testNode).convert,
		"no owner.json":           func(n *testNode) { n.run(); n.must(os.Remove(ownerFile(n.dir))) },
		"empty owner.json":        func(n *testNode) { n.run(); n.must(os.Truncate(ownerFile(n.dir), 0)) },
		"another node's owner.json and peers.json": func(n *testNode) {
			other := newNode(n.t, "other")
			other.run()
			n.run()
			n.copyFile("owner.json", other)
			n.copyFile("peers.json", other)
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, "node0")
			setUp(n)
			n.must(Check(n.dir, "DIR", n.store))
			n.stamp()
			n.must(Check(n.dir, "DIR", n.store))
		})
	}
}

func TestCheckRefuses(t *testing.T) {
	const gone, earlier = "its Raft log is gone", "another incarnation of node node0"
	for _, c := range []struct {
		name, want string
		noDamage   bool // the node must not rejoin by itself
		setUp      func(n *testNode)
	}{
		{name: "lost log", want: gone, setUp: func(n *testNode) { n.run(); n.snapshot(3, 10, "c1"); n.loseLog() }},
		{name: "lost log of a release", want: gone, setUp: func(n *testNode) { n.snapshot(3, 10, "c1") }},
		{name: "lost term", want: gone, setUp: func(n *testNode) { n.run(); n.setTerm(0) }},
		{name: "lost term beside a snapshot", want: gone, setUp: func(n *testNode) { n.run(); n.snapshot(3, 10, "c1"); n.setTerm(0) }},
		{name: "log from before the snapshot's term", want: gone, setUp: func(n *testNode) { n.run(); n.snapshot(4, 30, "c1") }},
		{name: "lost after a recovery", want: gone, setUp: func(n *testNode) { n.run(); n.recoverAt(20); n.stamp(); n.loseLog() }},
		{name: "lost after a release's recovery", want: gone, setUp: func(n *testNode) { n.recoverAt(20); n.catchUp(true) }},
		{name: "lost after a recovery and a snapshot", want: gone, setUp: func(n *testNode) { n.recoverAt(20); n.snapshot(4, 30, "c2") }},
		{name: "lost during a conversion", want: gone, setUp: func(n *testNode) { n.convert(); n.stamp(); n.loseLog() }},
		{name: "lost after a conversion", want: gone, setUp: func(n *testNode) { n.convert(); n.must(n.dir.FinishConversion()) }},
		{name: "lost during a conversion, after a snapshot", want: gone, setUp: func(n *testNode) { n.convert(); n.snapshot(2, 9, "c1") }},

		{name: "earlier incarnation", want: earlier, setUp: func(n *testNode) {
			n.run()
			old := n.joinAnew()
			n.run()
			n.store = old
		}},
		{name: "earlier incarnation before the join", want: earlier, setUp: func(n *testNode) { n.run(); n.must(n.dir.Renew("")) }},
		{name: "earlier incarnation of a release", want: "not the one with which node node0 last ran", setUp: func(n *testNode) {
			n.runReleased()
			old := n.joinAnew()
			n.run()
			n.store = old
		}},
		{name: "both incarnations of a release", want: earlier, setUp: func(n *testNode) {
			n.runReleased()
			old := n.joinAnew()
			n.snapshot(3, 30, "c1")
			n.store = old
		}},
		{name: "earlier incarnation in a release's snapshot", want: earlier, setUp: func(n *testNode) {
			n.snapshot(3, 10, "c1")
			n.log(3, 11)
			n.catchUp(true)
			n.store = n.joinAnew()
		}},
		{name: "a release's log before the join", want: earlier, setUp: func(n *testNode) {
			n.log(3, 1)
			n.must(n.dir.Renew(""))
		}},
		{name: "a release's empty log after keyval rejoin", want: earlier, setUp: func(n *testNode) {
			n.setTerm(3)
			n.must(errors.Join(n.dir.Renew(""), rejoin.Record{ClusterID: "c1", Rejoining: true}.Write(n.dir.Path())))
		}},
		{name: "log that a recovery did not see", want: "has entries after 10", noDamage: true, setUp: func(n *testNode) { n.run(); n.recoverAt(10) }},
		{name: "log that a recovery has replaced", want: "not the one with which", setUp: func(n *testNode) {
			n.run()
			old := n.loseLog()
			n.recoverAt(20)
			n.stamp()
			n.store = old
		}},

		{name: "another node's log", want: "belongs to node other, not node0", setUp: func(n *testNode) {
			other := newNode(n.t, "other")
			other.run()
			n.run()
			n.store = other.store
		}},
		{name: "another node's marker", want: "log of node other, but its keyval.json is that of node node0", noDamage: true, setUp: func(n *testNode) {
			other := newNode(n.t, "other")
			other.run()
			n.store = other.store
			n.copyFile("owner.json", other)
		}},
		{name: "another node's marker in a release's directory", want: "peers.json of node other", noDamage: true, setUp: func(n *testNode) {
			other := newNode(n.t, "other")
			other.runReleased()
			n.store = other.store
			n.copyFile("peers.json", other)
		}},
		{name: "another cluster's snapshot after the log", want: "belongs to cluster c9", setUp: func(n *testNode) { n.run(); n.snapshot(3, 30, "c9") }},
		{name: "another cluster's snapshot within the log", want: "belongs to cluster c9", setUp: func(n *testNode) { n.run(); n.snapshot(2, 10, "c9") }},
		{name: "lost snapshot after an install", want: "holds no snapshot", setUp: func(n *testNode) { n.stamp(); n.setTerm(3); n.catchUp(false) }},
		{name: "lost snapshot of a release", want: "holds no snapshot", setUp: func(n *testNode) { n.setTerm(3); n.catchUp(true) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newNode(t, "node0")
			c.setUp(n)
			err := Check(n.dir, "DIR", n.store)
			if !errors.As(err, new(*Error)) || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("got %v, want a refusal with %q", err, c.want)
			}
			if got := errors.Is(err, guard.ErrDamaged); got == c.noDamage || got && !strings.Contains(err.Error(), "keyval rejoin DIR") {
				t.Errorf("%v: damage is %t, want %t, and keyval rejoin as the remedy of damage", err, got, !c.noDamage)
			}
			if got := errors.Is(err, ErrLost); got != (c.want == gone) {
				t.Errorf("%v: it matches ErrLost: got %t, want %t", err, got, !got)
			}
		})
	}
}

// Raft would otherwise append entries of a lower term than the snapshot's.
func TestStampSavesTheSnapshotsTerm(t *testing.T) {
	n := newNode(t, "node0")
	n.recoverAt(10)
	n.stamp()
	if term, err := n.store.GetUint64([]byte(termKey)); term != 3 {
		t.Errorf("got term %d (%v), want 3", term, err)
	}
}

func TestCheckFiles(t *testing.T) {
	n := newNode(t, "node0")
	expect := func(what string, builtin bool, want error) {
		t.Helper()
		if err := CheckFiles(n.dir, "DIR", builtin); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", what, err, want)
		}
	}
	expect("a member without any state", true, ErrLost)
	n.must(n.dir.SetMember(false))
	expect("a first start", true, nil)
	n.snapshot(3, 10, "c1")
	n.must(os.Mkdir(filepath.Join(n.dir.LogDir(), "lost+found"), 0o700))
	expect("an empty file system", true, ErrLost)
	expect("a guarded custom store", false, ErrLost)
	n.must(n.dir.SetGuard("off"))
	expect("an unguarded store", true, ErrLost)
	expect("an unguarded custom store", false, nil)
	n.must(os.WriteFile(filepath.Join(n.dir.LogDir(), "raft.db"), nil, 0o600))
	expect("a log with files", true, nil)
}
