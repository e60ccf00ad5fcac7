package logstoretest

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// Every case can be repeated indefinitely, and leaves a log without gaps.
func TestBenchCases(t *testing.T) {
	for _, c := range benchCases(100) {
		t.Run(c.name, func(t *testing.T) {
			sh := newShelf()
			open := func(dir string, o logstore.Options) (logstore.Store, error) {
				s, err := sh.open(dir, o)
				if err != nil {
					return nil, err
				}
				return contiguous{s.(*session)}, nil
			}
			r := &runner{open: open, dir: t.TempDir()}
			if err := r.reopen(); err != nil {
				t.Fatal(err)
			}
			if err := c.prepare(r); err != nil {
				t.Fatal(err)
			}
			for i := range 250 {
				if _, err := c.op(r); err != nil {
					t.Fatalf("operation %d: %v", i, err)
				}
			}
			if first, last := sh.disks[r.dir].ends(); last-first > 1<<17 {
				t.Errorf("the log has grown: it is from %d to %d", first, last)
			}
			if err := r.close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// afterCut damages the first entry that a truncation leaves.
type afterCut struct {
	*raft.InmemStore
	damage func(s *raft.InmemStore, index uint64) error
}

func (afterCut) Close() error { return nil }

func (s afterCut) DeleteRange(low, high uint64) error {
	if err := s.InmemStore.DeleteRange(low, high); err != nil {
		return err
	}
	return s.damage(s.InmemStore, high+1)
}

func TestBenchChecksTruncation(t *testing.T) {
	for want, damage := range map[string]func(*raft.InmemStore, uint64) error{
		"FirstIndex is 7": func(s *raft.InmemStore, i uint64) error { return s.DeleteRange(i, i) },
		"other data":      func(s *raft.InmemStore, i uint64) error { return s.StoreLog(&raft.Log{Index: i}) },
	} {
		r := &runner{store: afterCut{raft.NewInmemStore(), damage}}
		if _, err := r.cutHalf(10); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
