package raftguard

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// noAppends fails to append, as if the process had died first.
type noAppends struct{ Store }

func (noAppends) StoreLog(*raft.Log) error { return errors.New("killed") }

func TestHalfBootstrap(t *testing.T) {
	fault(t, func(l *lab) (leaderless bool) {
		store := raft.NewInmemStore()
		if _, err := l.tryStart("node", setup{store: noAppends{store}}, "node"); err == nil {
			l.Fatal("the node started without its first entry")
		}
		n := l.start("node", setup{store: store}, "node")
		time.Sleep(time.Minute)
		return n.State() != raft.Leader
	})
}

func TestHasState(t *testing.T) {
	for _, c := range []struct {
		name  string
		term  uint64
		entry bool
		want  bool
	}{
		{"empty", 0, false, false},
		{"half a bootstrap", 1, false, false},
		{"a whole bootstrap", 1, true, true},
		{"the term of an election", 2, false, true},
	} {
		store := raft.NewInmemStore()
		err := store.SetUint64([]byte(currentTermKey), c.term)
		if c.entry {
			err = errors.Join(err, store.StoreLog(&raft.Log{Index: 1, Term: 1}))
		}
		if err != nil {
			t.Fatal(err)
		}
		if got, err := HasState(store, raft.NewInmemSnapshotStore()); got != c.want || err != nil {
			t.Errorf("%s: HasState = %t, %v, want %t", c.name, got, err, c.want)
		}
	}
}
