package fsm

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// listedWhole reports whether a revision can be listed, and checks its contents: the value of key must
// be the revision.
func (s *State) listedWhole(t *testing.T, revision uint64) bool {
	t.Helper()
	page, err := s.List(Query{Revision: revision})
	if errors.As(err, new(*CompactedError)) {
		return false
	}
	if err != nil || len(page.Items) != 2 || page.Items[0].Value.String() != fmt.Sprint(revision) {
		t.Fatalf("revision %d has %+v, %v", revision, page, err)
	}
	return true
}

// A kept revision has one version of each key, however often that is written. The oldest is evicted
// when they use too much memory.
func TestKeptRevisionsAreBounded(t *testing.T) {
	s := applied(t, command.Configure(&pb.Settings{HistoryRevisions: proto.Uint64(1)}))
	write := func(n int) {
		for range n {
			next := fmt.Append(nil, s.Revision()+1)
			applyAll(t, s, command.Write(command.Put([]byte("a"), next), command.Put([]byte("b"), make([]byte, 1000))))
		}
	}
	s.kept.maxBytes = 5000 // four, since each takes more than 1000
	var revisions []uint64
	keep := func() {
		write(1)
		revision, err := s.Keep(0)
		if err != nil {
			t.Fatal(err)
		}
		revisions = append(revisions, revision)
		write(100)
	}
	for range 6 {
		keep()
		for i, revision := range revisions {
			if want := i >= len(revisions)-4; s.listedWhole(t, revision) != want || s.kept.bytes > s.kept.maxBytes {
				t.Fatalf("of %d revisions with %d bytes, number %d is kept: %v", len(revisions), s.kept.bytes, i, !want)
			}
		}
	}
	// Data that only a released revision needed is freed.
	s.Release(revisions[4])
	s.Release(revisions[3])
	write(1)
	keep()
	keep()
	for i, want := range []bool{2: true, 5: true, 6: true, 7: true} {
		if s.listedWhole(t, revisions[i]) != want {
			t.Errorf("number %d is kept: %v, with %d bytes for all", i, !want, s.kept.bytes)
		}
	}
	for _, revision := range revisions {
		s.Release(revision)
	}
	if s.kept.bytes != 0 || len(s.kept.all) != 0 {
		t.Errorf("%d bytes are retained with no reader", s.kept.bytes)
	}
	checkDropped(t, s)
}

// When there are too many, those with only one page read are evicted first.
func TestActiveListingsAreKept(t *testing.T) {
	s := applied(t, command.Configure(&pb.Settings{HistoryRevisions: proto.Uint64(1)}))
	write := func() {
		next := fmt.Append(nil, s.Revision()+1)
		applyAll(t, s, command.Write(command.Put([]byte("a"), next), command.Put([]byte("b"), nil)))
	}
	write()
	for range 2 {
		if _, err := s.Keep(1); err != nil {
			t.Fatal(err)
		}
	}
	for range 10 * maxKeptCompacted {
		write()
		if _, err := s.Keep(0); err != nil {
			t.Fatal(err)
		}
	}
	if !s.listedWhole(t, 1) || s.listedWhole(t, 2) || len(s.kept.all) > maxKeptCompacted+5 {
		t.Errorf("%d revisions are kept, from %d on", len(s.kept.all), s.kept.all[0].revision)
	}
}

// The memory that a bulk deletion leaves behind counts too.
func TestLargeDeletionEvictsKeptRevisions(t *testing.T) {
	s := applied(t, command.Configure(&pb.Settings{HistoryRevisions: proto.Uint64(1)}))
	s.bulkFrom, s.kept.maxBytes = 1, 5000
	for i := range 100 {
		applyAll(t, s, command.Write(command.Put(fmt.Append(nil, i), make([]byte, 100))))
	}
	revision, err := s.Keep(0)
	if err != nil || revision != 100 {
		t.Fatal(revision, err)
	}
	applyAll(t, s, command.Write(command.DeleteRange(nil, nil)))
	if page, err := s.List(Query{Revision: revision}); err != nil || len(page.Items) != 100 {
		t.Fatalf("while the history has it, there are %d keys, %v", len(page.Items), err)
	}
	for range 3 {
		applyAll(t, s, command.Write(command.Put([]byte("a"), nil)))
	}
	if _, err := s.List(Query{Revision: revision}); !errors.As(err, new(*CompactedError)) {
		t.Errorf("the revision was kept with more than there is room for: %v", err)
	}
	checkDropped(t, s)
}

func TestTooManyKeptRevisions(t *testing.T) {
	s := New()
	for range maxKept + 10 {
		applyAll(t, s, command.Write(command.Put([]byte("a"), nil)))
		if _, err := s.Keep(0); err != nil {
			t.Fatal(err)
		}
	}
	if got := len(s.kept.all); got != maxKept || s.kept.all[0].revision != 11 {
		t.Errorf("%d revisions are kept, from %d on", got, s.kept.all[0].revision)
	}
	shortHistory(t, s)
	if got := len(s.kept.all); got != maxKeptCompacted+2 { // two are still in the history
		t.Errorf("%d revisions are kept behind the history", got)
	}
}
