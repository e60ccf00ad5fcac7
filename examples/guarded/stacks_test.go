//go:build long

package guarded_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	raftchunking "github.com/hashicorp/go-raftchunking"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metrics"
	"github.com/hashicorp/raft-wal/verifier"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/guard"
)

// A stack is a log store as a program on hashicorp/raft assembles it.
type stack struct {
	engine   logstore.Opener
	above    func(*member, logstore.Store) (logstore.Store, error) // the middleware around the engine
	verifies bool

	guardInside bool // the guard goes between the two, not around both
	chunking    bool
}

func openBoltDB(dir string, _ logstore.Options) (logstore.Store, error) {
	return raftboltdb.NewBoltStore(filepath.Join(dir, "raft.db"))
}

func openWAL(dir string, _ logstore.Options) (logstore.Store, error) {
	return wal.Open(dir, wal.WithSegmentSize(1<<20), wal.WithLogger(hclog.NewNullLogger()))
}

func withCache(_ *member, s logstore.Store) (logstore.Store, error) {
	cache, err := raft.NewLogCache(4, s)
	return struct {
		*raft.LogCache
		raft.StableStore
		io.Closer
	}{cache, s, s}, err
}

var checkpoint = []byte("checkpoint")

func withVerifier(m *member, s logstore.Store) (logstore.Store, error) {
	isCheckpoint := func(l *raft.Log) (bool, error) { return bytes.Equal(l.Data, checkpoint), nil }
	return struct {
		*verifier.LogStore
		raft.StableStore
	}{verifier.NewLogStore(s, isCheckpoint, m.report, &metrics.NoOpCollector{}), s}, nil
}

// TestStacks adds the guard to a running cluster and removes it again, one member at a
// time. There are no snapshots, so each restart replays the whole log.
func TestStacks(t *testing.T) {
	size := raftchunking.ChunkSize
	raftchunking.ChunkSize = 100
	t.Cleanup(func() { raftchunking.ChunkSize = size })
	for name, s := range map[string]stack{
		"raft-boltdb with LogCache":  {engine: openBoltDB, above: withCache},
		"raft-wal with its verifier": {engine: openWAL, above: withVerifier, verifies: true},
	} {
		for _, s.guardInside = range []bool{false, true} {
			for _, s.chunking = range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/guardInside=%v/chunking=%v", name, s.guardInside, s.chunking), func(t *testing.T) {
					synctest.Test(t, s.run)
				})
			}
		}
	}
}

func (s stack) run(t *testing.T) { //nolint:thelper // this is the test itself
	c := newCluster(t, s)
	c.write()
	for _, m := range c.members {
		c.stop(m)
		c.start(m, guard.On)
		c.write()
	}
	c.stop(c.members[0])
	c.start(c.members[0], guard.Strict)
	c.write()
	for _, m := range c.members {
		c.stop(m)
		c.must(c.open(m, guard.Off).Close())
		c.start(m, noGuard)
		c.write()
	}
}

// noGuard is the mode of a program that does not use package guard.
const noGuard guard.Mode = "none"

// A member is a node, and its state machine: the list of commands that it has applied.
type member struct {
	id        raft.ServerID
	dir       string
	raft      *raft.Raft
	store     logstore.Store
	transport *raft.InmemTransport

	mu      sync.Mutex
	applied []string
	reports []verifier.VerificationReport
}

func (m *member) Apply(l *raft.Log) any {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !bytes.Equal(l.Data, checkpoint) {
		m.applied = append(m.applied, describe(l.Data, l.Extensions))
	}
	return nil
}

func describe(data, extensions []byte) string { return fmt.Sprintf("%q %q", data, extensions) }

func (*member) Snapshot() (raft.FSMSnapshot, error) { return nil, raft.ErrNothingNewToSnapshot }

func (*member) Restore(io.ReadCloser) error { return errors.New("there are no snapshots") }

func (m *member) report(r verifier.VerificationReport) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reports = append(m.reports, r)
}

// take returns what m has applied, and its reports since the last call.
func (m *member) take() (applied []string, reports []verifier.VerificationReport) {
	m.mu.Lock()
	defer m.mu.Unlock()
	reports, m.reports = m.reports, nil
	return slices.Clone(m.applied), reports
}

type cluster struct {
	stack
	t       *testing.T
	members []*member
	written []string
}

func newCluster(t *testing.T, s stack) *cluster {
	t.Helper()
	c := &cluster{stack: s, t: t}
	var all raft.Configuration
	for _, id := range []raft.ServerID{"a", "b", "c"} {
		c.members = append(c.members, &member{id: id, dir: t.TempDir()})
		all.Servers = append(all.Servers, raft.Server{ID: id, Address: raft.ServerAddress(id)})
	}
	for _, m := range c.members {
		c.start(m, noGuard)
		t.Cleanup(func() { c.stop(m) })
		c.must(m.raft.BootstrapCluster(all).Error())
	}
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) open(m *member, mode guard.Mode) logstore.Store {
	c.t.Helper()
	guardIf := func(here bool, open logstore.Opener) logstore.Opener {
		if !here || mode == noGuard {
			return open
		}
		return guard.Opener(open, guard.Options{Mode: mode, OnFail: func(err error) { c.t.Errorf("%s: %v", m.id, err) }})
	}
	s, err := guardIf(!c.guardInside, func(dir string, o logstore.Options) (logstore.Store, error) {
		s, err := guardIf(c.guardInside, c.engine)(dir, o)
		if err != nil {
			return nil, err
		}
		return c.above(m, s)
	})(m.dir, logstore.Options{})
	c.must(err)
	return s
}

func (c *cluster) start(m *member, mode guard.Mode) {
	c.t.Helper()
	m.store, m.applied = c.open(m, mode), nil
	_, m.transport = raft.NewInmemTransport(raft.ServerAddress(m.id))
	for _, other := range c.members {
		if other.raft != nil {
			m.transport.Connect(other.transport.LocalAddr(), other.transport)
			other.transport.Connect(m.transport.LocalAddr(), m.transport)
		}
	}
	config := raft.DefaultConfig()
	config.LocalID, config.Logger = m.id, hclog.NewNullLogger()
	var fsm raft.FSM = m
	if c.chunking {
		fsm = chunked{raftchunking.NewChunkingFSM(m, nil)}
	}
	var err error
	m.raft, err = raft.NewRaft(config, fsm, m.store, m.store, raft.NewInmemSnapshotStore(), m.transport)
	c.must(err)
}

// chunked keeps checkpoints from go-raftchunking, which takes any Extensions for its own.
type chunked struct{ *raftchunking.ChunkingFSM }

func (c chunked) Apply(l *raft.Log) any {
	if bytes.Equal(l.Data, checkpoint) {
		return nil
	}
	return c.ChunkingFSM.Apply(l)
}

func (c *cluster) stop(m *member) {
	c.t.Helper()
	if m.raft == nil {
		return
	}
	c.must(m.raft.Shutdown().Error())
	m.raft = nil
	synctest.Wait() // for the verifier
	c.must(m.store.Close())
}

// await waits in virtual time until all goroutines are idle and done returns true.
func (c *cluster) await(what string, done func() bool) {
	c.t.Helper()
	deadline := time.Now().Add(time.Minute)
	for synctest.Wait(); !done(); synctest.Wait() {
		if time.Now().After(deadline) {
			c.t.Fatalf("timed out waiting for %s", what)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// write applies some commands and a checkpoint, and checks the results on every member.
func (c *cluster) write() {
	c.t.Helper()
	var at int
	c.await("a leader", func() bool {
		at = slices.IndexFunc(c.members, func(m *member) bool { return m.raft.State() == raft.Leader })
		return at >= 0
	})
	leader := c.members[at].raft
	small := fmt.Appendf(nil, "command %d;", len(c.written))
	large, extensions := bytes.Repeat(small, 25), []byte("the program's own")
	c.must(leader.Apply(small, 0).Error())
	if c.chunking {
		c.must(raftchunking.ChunkingApply(large, extensions, 0, leader.ApplyLog).Error())
	} else {
		c.must(leader.ApplyLog(raft.Log{Data: large, Extensions: extensions}, 0).Error())
	}
	c.written = append(c.written, describe(small, nil), describe(large, extensions))
	last := leader.Apply(checkpoint, 0)
	c.must(last.Error())
	for _, m := range c.members {
		c.await(string(m.id), func() bool { return m.raft.AppliedIndex() >= last.Index() })
		applied, reports := m.take()
		if !slices.Equal(applied, c.written) {
			c.t.Fatalf("%s applied %.40s, want %.40s", m.id, applied, c.written)
		}
		verified := false
		for _, r := range reports {
			c.must(r.Err)
			verified = verified || r.Range.End == last.Index() && r.ReadSum != 0
		}
		if verified != c.verifies {
			c.t.Fatalf("%s has reports %+v for the checkpoint at %d", m.id, reports, last.Index())
		}
	}
}
