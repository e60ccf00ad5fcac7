package raftguard

import (
	"errors"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// gatedStore is a store whose writes block until the test releases them.
type gatedStore struct {
	*raft.InmemStore
	turn chan error // what each write returns

	mu     sync.Mutex
	writes []int // the number of entries in each write
}

func (s *gatedStore) StoreLogs(logs []*raft.Log) error {
	if err := <-s.turn; err != nil {
		return err
	}
	s.mu.Lock()
	s.writes = append(s.writes, len(logs))
	s.mu.Unlock()
	return s.InmemStore.StoreLogs(logs)
}

func logOf(index uint64, kind raft.LogType) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Type: kind, Data: []byte{byte(index)}}
}

// Only a leader's commands are sent while they are still being stored.
func TestLeaderLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &gatedStore{InmemStore: raft.NewInmemStore(), turn: make(chan error)}
		leads := true
		l := &leaderLog{Store: s, stopped: t.Context().Done(), idle: make(chan struct{}), leads: func() bool { return leads }, fail: func(err error) { t.Errorf("failed: %v", err) }}
		for i := range uint64(3) {
			if err := l.StoreLog(logOf(i+1, raft.LogCommand)); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		var got raft.Log
		if err := l.GetLog(3, &got); err != nil || got.Index != 3 {
			t.Errorf("an entry on its way to the disk: got %+v and error %v", got, err)
		}
		request := &raft.AppendEntriesRequest{LeaderCommitIndex: 3}
		if l.hideCommit(request); request.LeaderCommitIndex != 0 {
			t.Errorf("followers are told that %d is committed, which is not stored", request.LeaderCommitIndex)
		}
		var done []string
		wait := func(what string, f func() error) {
			go func() {
				if err := f(); err != nil {
					t.Errorf("%s: %v", what, err)
				}
				done = append(done, what)
			}()
			synctest.Wait()
		}
		wait("one", func() error { return l.await(1, nil) })
		wait("all", func() error { return l.flush(nil) })
		expect := func(want ...string) {
			t.Helper()
			if synctest.Wait(); !reflect.DeepEqual(done, want) {
				t.Errorf("done is %v, want %v", done, want)
			}
		}
		expect()
		s.turn <- nil
		expect("one")
		leads = false
		wait("configuration", func() error { return l.StoreLog(logOf(4, raft.LogConfiguration)) })
		expect("one")
		s.turn <- nil
		expect("one", "all")
		s.turn <- nil
		expect("one", "all", "configuration")
		if want := []int{1, 2, 1}; !reflect.DeepEqual(s.writes, want) {
			t.Errorf("writes of %v entries, want %v", s.writes, want)
		}
	})
}

// A deposed leader must not save a term or a vote, or truncate its log, ahead of its queued entries.
func TestOtherWritesWaitForQueuedEntries(t *testing.T) {
	for name, write := range map[string]func(*leaderLog) error{
		"term":       func(l *leaderLog) error { return l.SetUint64([]byte("CurrentTerm"), 2) },
		"vote":       func(l *leaderLog) error { return l.Set([]byte("LastVoteCand"), []byte("b")) },
		"truncation": func(l *leaderLog) error { return l.DeleteRange(1, 1) },
	} {
		synctest.Test(t, func(t *testing.T) {
			l := &leaderLog{Store: slowStore{raft.NewInmemStore()}, stopped: t.Context().Done(), leads: func() bool { return true }}
			if err := errors.Join(l.StoreLog(logOf(1, raft.LogCommand)), write(l)); err != nil {
				t.Fatal(err)
			}
			if l.lastQueued() != nil {
				t.Errorf("the %s overtook an entry", name)
				_ = l.flush(nil) // so that its goroutine ends
			}
		})
	}
}

// The followers' responses about an entry may arrive after another has taken its index.
func TestReplacedEntryIsNotMarkedReplicated(t *testing.T) {
	l := &leaderLog{queue: []*raft.Log{{Index: 5, Term: 3}}}
	l.markReplicated(&raft.Log{Index: 5, Term: 1})
	if got, err := l.durableUpTo(); got != 4 || err != nil {
		t.Errorf("got durable entries up to %d, %v, want 4", got, err)
	}
}

// An in-process receiver may still be using a heartbeat when the sender reuses it. The race detector
// reports a write to it.
func TestHeartbeatsAreShared(t *testing.T) {
	l := &leaderLog{Store: raft.NewInmemStore()}
	heartbeat := &raft.AppendEntriesRequest{Term: 1}
	var receiver sync.WaitGroup
	receiver.Go(func() {
		if !IsHeartbeat(heartbeat) {
			t.Errorf("a heartbeat became %+v", heartbeat)
		}
	})
	l.hideCommit(heartbeat)
	attachCommit(heartbeat)
	receiver.Wait()
}

// When a leader's disk fails, no queued entry counts as stored, and nothing more is stored.
func TestLeaderLogFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &gatedStore{InmemStore: raft.NewInmemStore(), turn: make(chan error)}
		broken := errors.New("input/output error")
		var failed error
		l := &leaderLog{Store: s, stopped: t.Context().Done(), idle: make(chan struct{}), leads: func() bool { return true }, fail: func(err error) { failed = err }}
		if err := l.StoreLog(logOf(1, raft.LogCommand)); err != nil {
			t.Fatal(err)
		}
		s.turn <- broken
		synctest.Wait()
		if !errors.Is(failed, broken) {
			t.Errorf("the node is told %v", failed)
		}
		for what, err := range map[string]error{
			"await":     l.await(1, nil),
			"flush":     l.flush(nil),
			"a command": l.StoreLog(logOf(2, raft.LogCommand)),
			"a noop":    l.StoreLog(logOf(2, raft.LogNoop)),
		} {
			if !errors.Is(err, broken) {
				t.Errorf("%s: got error %v", what, err)
			}
		}
	})
}

// slowStore takes 100 ms for each write.
type slowStore struct{ Store }

func (s slowStore) StoreLogs(logs []*raft.Log) error {
	time.Sleep(100 * time.Millisecond)
	return s.Store.StoreLogs(logs)
}

// A write needs the disks of the leader and a follower.
func TestWriteWaitsForOneDiskAfterTheOther(t *testing.T) {
	fault(t, func(l *lab) bool {
		a := l.start("a", setup{store: slowStore{raft.NewInmemStore()}}, "a", "b")
		b := l.start("b", setup{store: slowStore{raft.NewInmemStore()}}, "a", "b")
		leader := l.leader(a, b)
		time.Sleep(10 * time.Second)
		began := time.Now()
		if err := leader.Apply([]byte("v"), 0).Error(); err != nil {
			l.Fatal(err)
		}
		took := time.Since(began)
		if took < 100*time.Millisecond {
			l.Errorf("it was acknowledged after %v, and on no disk", took)
		}
		return took >= 200*time.Millisecond
	})
}
