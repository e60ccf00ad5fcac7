package boltstore

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/forkbikash/keyval/logstore"
)

func TestOnlyTheHeadIsDeletedInSteps(t *testing.T) {
	const gap, last = 1 << 40, 1<<40 + 2*deleteStep
	for name, c := range map[string]struct {
		low, high, first uint64
		transactions     int
	}{
		"head": {0, last - 1, last, 3},
		"tail": {2, last, 1, 1}, // a crash between steps would leave a hole
		"all":  {1, last, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			logs := []*raft.Log{{Index: 1}}
			for index := uint64(gap + 1); index <= last; index++ {
				logs = append(logs, &raft.Log{Index: index})
			}
			transactionAfter(t, dir, func(s logstore.Store) error { return s.StoreLogs(logs) })
			idle := func(logstore.Store) error { return nil }
			before, opened := transactionAfter(t, dir, idle), transactionAfter(t, dir, idle)
			var first uint64
			after := transactionAfter(t, dir, func(s logstore.Store) (err error) {
				if err = s.DeleteRange(c.low, c.high); err == nil {
					first, err = s.FirstIndex()
				}
				return err
			})
			if got := after - opened - (opened - before); got != c.transactions || first != c.first {
				t.Errorf("got %d transactions and the first index %d, want %d and %d", got, first, c.transactions, c.first)
			}
		})
	}
}

// transactionAfter opens and uses the store, and returns the number of its last transaction.
func transactionAfter(t *testing.T, dir string, use func(logstore.Store) error) (id int) {
	t.Helper()
	s, err := Open(dir, logstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(use(s), s.Close()); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(filepath.Join(dir, fileName), 0o600, &bbolt.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(db.View(func(tx *bbolt.Tx) error { id = tx.ID(); return nil }), db.Close()); err != nil {
		t.Fatal(err)
	}
	return id
}
