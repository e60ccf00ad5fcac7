package raftguard

import (
	"errors"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

// countedLog is a log that counts reads, and can be made to refuse writes.
type countedLog struct {
	*raft.InmemStore
	reads  int
	refuse error
}

func (s *countedLog) GetLog(index uint64, log *raft.Log) error {
	s.reads++
	return s.InmemStore.GetLog(index, log)
}

func (s *countedLog) StoreLogs(logs []*raft.Log) error {
	if s.refuse != nil {
		return s.refuse
	}
	return s.InmemStore.StoreLogs(logs)
}

// cached reports whether an entry comes from memory, and checks that it is the right one.
func cached(t *testing.T, c *logCache, index, term uint64) bool {
	t.Helper()
	store := c.LogStore.(*countedLog)
	before := store.reads
	var got raft.Log
	if err := c.GetLog(index, &got); err != nil || got.Index != index || got.Term != term {
		t.Errorf("entry %d: got index %d, term %d, %v, want term %d", index, got.Index, got.Term, err, term)
	}
	return store.reads == before
}

func TestLogCache(t *testing.T) {
	store := &countedLog{InmemStore: raft.NewInmemStore()}
	c := &logCache{LogStore: store, maxEntries: 4}
	write := func(term, first uint64, sizes ...int) {
		t.Helper()
		var logs []*raft.Log
		for i, size := range sizes {
			logs = append(logs, &raft.Log{Index: first + uint64(i), Term: term, Data: make([]byte, size)})
		}
		if err := c.StoreLogs(logs); err != nil {
			t.Fatal(err)
		}
	}
	held := func(when string, term, first, last, from uint64) {
		t.Helper()
		for index := first; index <= last; index++ {
			if got, want := cached(t, c, index, term), index >= from; got != want {
				t.Errorf("%s: entry %d in memory: got %v, want %v", when, index, got, want)
			}
		}
	}

	write(1, 1, 1, 1, 1, 1, 1, 1)
	held("more entries than it holds", 1, 1, 6, 3)
	write(1, 7, logCacheBytes/2, logCacheBytes/2)
	held("more bytes than it holds", 1, 1, 8, 7)
	write(1, 9, 2*logCacheBytes)
	held("an entry larger than all it holds", 1, 1, 9, 9)

	if err := c.DeleteRange(1, 5); err != nil {
		t.Fatal(err)
	}
	held("after the log was shortened at its beginning", 1, 6, 9, 9)
	if err := c.DeleteRange(8, 9); err != nil {
		t.Fatal(err)
	}
	if err := c.GetLog(9, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("a deleted entry: got %v, want %v", err, raft.ErrLogNotFound)
	}
	write(2, 8, 1, 1)
	held("entries of another leader", 2, 8, 9, 8)

	store.refuse = errors.New("refused")
	if err := c.StoreLog(&raft.Log{Index: 10, Term: 2}); !errors.Is(err, store.refuse) {
		t.Errorf("a write that the store refuses: got %v, want its error", err)
	}
	if err := c.GetLog(10, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("an entry that was not stored: got %v, want %v", err, raft.ErrLogNotFound)
	}
}

// Raft reads entries and deletes old ones while it stores new ones.
func TestLogCacheIsShared(t *testing.T) {
	const last = 2000
	c := &logCache{LogStore: raft.NewInmemStore(), maxEntries: 8}
	stored := make(chan uint64, last)
	var reading sync.WaitGroup
	reading.Go(func() {
		for index := range stored {
			var got raft.Log
			if err := c.GetLog(index, &got); err != nil || got.Index != index {
				t.Errorf("entry %d: got %d, %v", index, got.Index, err)
			}
			if err := c.DeleteRange(1, index); err != nil {
				t.Error(err)
			}
		}
	})
	for index := uint64(1); index <= last; index++ {
		if err := c.StoreLog(&raft.Log{Index: index}); err != nil {
			t.Fatal(err)
		}
		stored <- index
	}
	close(stored)
	reading.Wait()
}
