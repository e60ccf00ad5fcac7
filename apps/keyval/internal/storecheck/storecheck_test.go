package storecheck

import (
	"errors"
	"testing"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/memstore"
)

type deleting struct {
	logstore.Store
	delete func(s logstore.Store, low, high uint64) error
}

func (d deleting) DeleteRange(low, high uint64) error { return d.delete(d.Store, low, high) }

func TestTruncation(t *testing.T) {
	for _, c := range []struct {
		name   string
		delete func(s logstore.Store, low, high uint64) error
		want   error
	}{
		{"works", logstore.Store.DeleteRange, nil},
		{"fails", func(logstore.Store, uint64, uint64) error { return errors.New("no") }, ErrTruncation},
		{"panics", func(logstore.Store, uint64, uint64) error { panic("no") }, ErrTruncation},
		{"deletes too much", func(s logstore.Store, low, high uint64) error { return s.DeleteRange(low, high+1) }, ErrTruncation},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			open := func(string, logstore.Options) (logstore.Store, error) { return deleting{memstore.New(), c.delete}, nil }
			if _, err := Run(t.Context(), t.TempDir(), open, ""); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}
