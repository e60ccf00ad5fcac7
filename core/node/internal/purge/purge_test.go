package purge

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

var errFailed = errors.New("input/output error")

// A fault is what happens at a step.
type fault struct {
	name   string
	fails  bool
	done   bool // the step takes effect
	crash  bool // the process ends
	purges bool // another purge is applied
}

// fakeMember is a member's log and files.
type fakeMember struct {
	t      *testing.T
	state  *fsm.State
	purger *Purger
	cancel context.CancelFunc

	follows bool
	lagging bool // a follower lacks the newest entries
	plain   bool // the snapshot store keeps only the newest, and has no Purge

	log       *raft.InmemStore
	snapshots []uint64 // newest first
	writing   uint64   // a snapshot in progress
	fence     uint64
	// The oldest entry that has left data in the snapshots' shared files, the log's files and other copies.
	shared, unerased, copied uint64

	steps   []string
	failAt  int // counting from 1
	fault   fault
	crashed bool
}

func newMember(t *testing.T) *fakeMember {
	m := &fakeMember{t: t, state: fsm.New(), log: raft.NewInmemStore(), snapshots: []uint64{1}, shared: 1, unerased: 1, copied: 1}
	m.apply(command.Write(command.Put([]byte("password"), []byte("leaked"))), nil)
	m.purge()
	return m
}

func (m *fakeMember) last() uint64 {
	index, _ := m.state.Index()
	return index
}

func (m *fakeMember) apply(c *pb.Command, data []byte) {
	e := fsm.Entry{Index: m.last() + 1, Term: 1, Version: command.Version, Commands: []*pb.Command{c}}
	if err := errors.Join(m.log.StoreLog(&raft.Log{Index: e.Index, Data: data}), m.state.ApplyEntry(e, nil)[0].Err); err != nil {
		m.t.Error(err)
	}
}

func (m *fakeMember) purge() { m.apply(command.Purge([]byte("p"), []byte("q")), nil) }

// follow makes the member a follower whose leader has added an entry.
func (m *fakeMember) follow() {
	m.follows = true
	m.apply(command.Noop(), nil)
}

// open begins a process, which knows only what is stored.
func (m *fakeMember) open() {
	space := func(uint64) error { return m.step("check the space", func() {}) }
	cfg := Config{
		Store: m, Snapshots: m, HeartbeatTimeout: time.Second, Logger: slog.New(slog.DiscardHandler),
		CheckSpace: space, CheckLogSpace: space,
		OnPurge: func(context.Context) error {
			return m.step("remove copies", func() { m.copied = m.unerased })
		},
	}
	if m.plain {
		cfg.Snapshots = struct{ Snapshots }{m}
	}
	m.purger, m.crashed = New(cfg, m), false
	m.purger.NoteSnapshot(m.writing)
}

// run runs the purger for some time, or until the process crashes.
func (m *fakeMember) run(d time.Duration) {
	var ctx context.Context
	ctx, m.cancel = context.WithTimeout(m.t.Context(), d)
	defer m.cancel()
	m.purger.Run(ctx)
}

func (m *fakeMember) step(name string, do func()) error {
	if m.crashed {
		return errFailed
	}
	defer m.check()
	f := fault{done: true}
	if m.steps = append(m.steps, name); len(m.steps) == m.failAt {
		f = m.fault
		m.t.Logf("%s at step %d, %s", f.name, m.failAt, name)
	}
	if f.done {
		do()
	}
	switch {
	case f.purges:
		if m.purge(); m.follows {
			m.follow()
		}
		m.purger.NoteApplied(m.state.Purged())
		return nil
	case f.crash:
		m.crashed, m.writing, m.fence = true, 0, 0
		m.cancel()
	case !f.fails:
		return nil
	}
	return errFailed
}

// check tests what must hold after every step: the member could restart, and claims no purge too early.
func (m *fakeMember) check() {
	first, _ := m.log.FirstIndex()
	if first == 0 || first > m.snapshots[0]+1 {
		m.t.Errorf("after %q, the log begins at %d and the snapshots are %d", m.steps, first, m.snapshots)
	}
	recorded, _ := m.GetUint64([]byte(purgedKey))
	claimed := max(recorded, m.purger.Finished())
	for what, remains := range map[string]bool{
		"the log":            first <= claimed,
		"the log's files":    m.unerased <= claimed,
		"a copy":             m.copied <= claimed,
		"a snapshot":         slices.Min(m.snapshots) < claimed,
		"a shared file":      m.shared < claimed,
		"a partial snapshot": m.writing != 0 && m.writing < claimed,
	} {
		if remains {
			m.t.Errorf("after %q, the purge at %d counts as finished, but its data is in %s", m.steps, claimed, what)
		}
	}
}

func (m *fakeMember) State() *fsm.State                    { return m.state }
func (m *fakeMember) Leads() bool                          { return !m.follows }
func (m *fakeMember) FollowerLacks(uint64) bool            { return m.lagging }
func (m *fakeMember) Fence(index uint64)                   { m.fence = index }
func (m *fakeMember) GetUint64(key []byte) (uint64, error) { return m.log.GetUint64(key) }

func (m *fakeMember) Propose(_ context.Context, c *pb.Command) error {
	return m.step("propose", func() { m.apply(c, nil) })
}

func (m *fakeMember) Snapshot() error {
	return m.step("take a snapshot", func() {
		m.purger.NoteSnapshot(m.last())
		if m.plain {
			m.snapshots = nil
		}
		if m.plain || m.shared < m.fence {
			m.shared = m.last()
		}
		m.snapshots, m.writing = slices.Insert(m.snapshots, 0, m.last()), 0
	})
}

func (m *fakeMember) List() (all []*raft.SnapshotMeta, err error) {
	err = m.step("list the snapshots", func() {
		for _, index := range m.snapshots {
			all = append(all, &raft.SnapshotMeta{Index: index})
		}
	})
	return all, err
}

func (m *fakeMember) Purge(index uint64) (done bool, err error) {
	err = m.step("remove snapshots", func() {
		if done = m.shared >= index; done {
			m.snapshots = slices.DeleteFunc(m.snapshots, func(s uint64) bool { return s < index })
		}
	})
	return done, err
}

func (m *fakeMember) DropLog(index, applied, _ uint64) (dropped bool, err error) {
	err = m.step("delete entries", func() {
		first, _ := m.log.FirstIndex()
		if dropped = applied > index; dropped && first <= index {
			_ = m.log.DeleteRange(first, index)
		}
	})
	return dropped, err
}

func (m *fakeMember) Scrub() error {
	return m.step("scrub", func() { m.unerased, _ = m.log.FirstIndex() })
}

func (m *fakeMember) FirstIndex() (index uint64, err error) {
	err = m.step("read the first index", func() { index, _ = m.log.FirstIndex() })
	return index, err
}

func (m *fakeMember) LastIndex() (uint64, error) {
	return m.last(), m.step("read the last index", func() {})
}

func (m *fakeMember) GetLog(index uint64, entry *raft.Log) error {
	return cmp.Or(m.step("read an entry", func() {}), m.log.GetLog(index, entry))
}

func (m *fakeMember) SetUint64(key []byte, value uint64) error {
	return m.step("record the purge", func() { _ = m.log.SetUint64(key, value) })
}

// Each step of a purge fails in turn, in each way. The purge must finish all the same, and not count as
// finished before.
func TestFailureAtEachStep(t *testing.T) {
	large := make([]byte, maxRewrite)
	for name, prepare := range map[string]func(*fakeMember){
		"leader":               func(*fakeMember) {},
		"follower":             (*fakeMember).follow,
		"lagging follower":     func(m *fakeMember) { m.lagging = true },
		"plain snapshot store": func(m *fakeMember) { m.plain = true },
		"long log": func(m *fakeMember) {
			m.apply(command.Noop(), large)
			m.apply(command.Noop(), nil)
		},
		"snapshot installed while an older one is written": func(m *fakeMember) {
			m.follow()
			m.snapshots, m.shared, m.writing = []uint64{m.last()}, m.last(), 1
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, f := range []fault{
				{name: "error", fails: true},
				{name: "error after the effect", fails: true, done: true},
				{name: "crash", crash: true},
				{name: "crash after the effect", crash: true, done: true},
				{name: "another purge", purges: true, done: true},
			} {
				for step, reached := 1, true; reached && !t.Failed(); step++ {
					synctest.Test(t, func(t *testing.T) {
						m := newMember(t)
						prepare(m)
						m.failAt, m.fault = step, f
						m.finish()
						reached = len(m.steps) >= step
					})
				}
			}
		})
	}
}

// finish runs the purger, again after a crash, and requires that it finishes for good.
func (m *fakeMember) finish() {
	for again := true; again; again = m.crashed {
		m.open()
		m.run(time.Minute)
		m.check()
	}
	if m.purger.Pending() {
		m.t.Errorf("the purge is pending after %q", m.steps)
	}
	if m.open(); m.purger.Pending() {
		m.t.Errorf("the purge is pending after %q and a restart", m.steps)
	}
}

func TestLogIsKeptBriefly(t *testing.T) {
	for name, need := range map[string]func(*fakeMember){
		"for a follower": func(m *fakeMember) { m.lagging = true },
		"for a reader":   func(m *fakeMember) { m.purger.NoteReader(1) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMember(t)
				m.open()
				need(m)
				time.AfterFunc(2*time.Second, func() {
					if first, _ := m.log.FirstIndex(); first != 1 {
						t.Errorf("after 2s, the log begins at %d, want 1", first)
					}
				})
				if m.run(4 * time.Second); m.purger.Pending() {
					t.Error("the purge is pending after 4s")
				}
			})
		})
	}
}
