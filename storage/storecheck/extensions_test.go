package storecheck

import (
	"os"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/memstore"
)

// An uncached store keeps Extensions only in memory.
type uncached struct{ *raft.InmemStore }

func (s uncached) Close() error {
	var l raft.Log
	if s.GetLog(1, &l) != nil {
		return nil
	}
	l.Extensions = nil
	return s.StoreLog(&l)
}

func TestDropsExtensions(t *testing.T) {
	always := func(s logstore.Store) logstore.Opener {
		return func(string, logstore.Options) (logstore.Store, error) { return s, nil }
	}
	used := &fake{InmemStore: raft.NewInmemStore()}
	if err := used.StoreLog(&raft.Log{Index: 1, Term: 9}); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		open logstore.Opener
		want bool
	}{
		"keeps them":          {opener(func(*fake, uint64, uint64) error { return nil }), false},
		"volatile":            {memstore.Open, false},
		"drops them on disk":  {always(uncached{raft.NewInmemStore()}), true},
		"already holds a log": {always(used), false},
	} {
		dir := t.TempDir()
		if got := DropsExtensions(dir, c.open, ""); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
		if left, err := os.ReadDir(dir); len(left) > 0 || err != nil {
			t.Errorf("%s: left behind: %v, %v", name, left, err)
		}
	}
	var l raft.Log
	if err := used.GetLog(1, &l); err != nil || l.Term != 9 {
		t.Errorf("got %+v, error %v; want the existing entry unchanged", l, err)
	}
}
