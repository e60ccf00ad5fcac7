package guard

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/memstore"
)

// losingStore fails SetUint64. Once during is set, other writes call it, and succeed without an effect.
type losingStore struct {
	logstore.Store
	during func()
}

func (*losingStore) SetUint64([]byte, uint64) error { return errStopped }

func (s *losingStore) Set(key, value []byte) error {
	if s.during == nil {
		return s.Store.Set(key, value)
	}
	s.during()
	return nil
}

func (s *losingStore) StoreLogs([]*raft.Log) error {
	s.during()
	return nil
}

// A write during which another fails is not acknowledged, so the store opens again without it.
func TestWriteDuringFailureMayBeLost(t *testing.T) {
	for name, write := range map[string]func(logstore.Store) error{
		"term":  seeTerm(9),
		"vote":  voteIn(9),
		"value": func(s logstore.Store) error { return s.Set([]byte("other"), []byte("v")) }, // which the mark does not cover
		"entry": func(s logstore.Store) error { return s.StoreLogs(logs(1, 1, 1)) },
	} {
		t.Run(name, func(t *testing.T) {
			s, d := &losingStore{Store: memstore.New()}, newFakeDisk()
			g := mustOpen(t, s, d, Strict)
			s.during = func() { _ = g.SetUint64([]byte("k"), 1) }
			if err := write(g); err == nil {
				t.Error("the write was acknowledged")
			}
			must(t, g.Close(), mustOpen(t, s.Store, d.restart(), Strict).Close())
		})
	}
}

// unscrubbable is a store whose Scrub fails.
type unscrubbable struct{ logstore.Store }

func (unscrubbable) Scrub() error { return errStopped }

func TestFailedScrub(t *testing.T) {
	var reported error
	s := memstore.New()
	g := Wrap(unscrubbable{s}, func(err error) { reported = err }).(logstore.Scrubber)
	if err := g.Scrub(); !errors.Is(err, errStopped) || reported != nil {
		t.Errorf("usable store: got error %v and report %v, want only the error", err, reported)
	}
	must(t, s.Close()) // like an engine that failed to open again
	if err := g.Scrub(); !errors.Is(err, errStopped) || !errors.Is(reported, errStopped) {
		t.Errorf("unusable store: got error %v and report %v, want both", err, reported)
	}
}
