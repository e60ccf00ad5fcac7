package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Readers, watchers and snapshots run concurrently with a writer that keeps two keys equal at every
// revision, while the history is compacted.
func TestReadersDuringWrites(t *testing.T) {
	s := applied(t, command.Configure(&pb.Settings{HistoryRevisions: proto.Uint64(200)}))
	s.bulkFrom = 2
	stop := make(chan struct{})
	var readers sync.WaitGroup
	beside := func(work func() error) {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if err := work(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	last := uint64(0)
	beside(func() error {
		kv, revision, found := s.Get([]byte("left"))
		if revision < last || found && (kv.ModRevision > revision || kv.Value.String() != fmt.Sprint(kv.ModRevision)) {
			return fmt.Errorf("%+v at revision %d, after %d", kv, revision, last)
		}
		last = revision
		return nil
	})
	beside(func() error {
		sum := s.Summary()
		if sum.Revision+1 != sum.Index || // the first entry only configures
			s.Revision() < sum.Revision {
			return fmt.Errorf("summary %+v does not fit together", sum)
		}
		s.Members()
		return nil
	})
	at := Position{}
	beside(func() (err error) { at, err = checkEvents(s, at); return err })
	beside(func() error { return checkPage(s) })
	for range 2 {
		beside(func() error { return checkPinned(s) })
	}
	beside(func() error { return checkKept(s) })
	all := Position{}
	beside(func() (err error) { all, err = checkGapless(s, all); return err })
	for i := range uint64(1500) {
		value := fmt.Append(nil, i+1)
		if i%50 == 49 {
			applyAll(t, s, command.Write(
				command.Put([]byte("left"), value), command.Put([]byte("right"), value), command.DeleteRange([]byte("key1"), []byte("key5"))))
			continue
		}
		applyAll(t, s, command.Write(
			command.Put([]byte("left"), value), command.Put([]byte("right"), value),
			command.Put(fmt.Appendf(nil, "key%d", i%700), value), command.Delete(fmt.Appendf(nil, "key%d", (i+350)%700))),
			command.SetMember(member("node0", i, 1)))
	}
	close(stop)
	readers.Wait()
	checkDropped(t, s)
}

// checkEvents follows one of the keys, which every revision changes.
func checkEvents(s *State, at Position) (Position, error) {
	events, next, err := s.Events(Single("left"), at, 10)
	if compacted, ok := errors.AsType[*CompactedError](err); ok {
		return Position{Revision: compacted.Oldest}, nil
	}
	for _, e := range events {
		if at.Revision++; e.ModRevision != at.Revision || e.Value.String() != fmt.Sprint(e.ModRevision) {
			return at, fmt.Errorf("behind revision %d comes %+v", at.Revision-1, e)
		}
	}
	return next, err
}

// checkGapless follows all keys, of which every revision changes some.
func checkGapless(s *State, at Position) (Position, error) {
	events, next, err := s.Events(Range{}, at, 7)
	if compacted, ok := errors.AsType[*CompactedError](err); ok {
		return Position{Revision: compacted.Oldest}, nil
	}
	for _, e := range events {
		if goesOn := at.N > 0 && e.ModRevision == at.Revision; !goesOn && (at.N > 0 || e.ModRevision != at.Revision+1) {
			return at, fmt.Errorf("behind %+v comes %+v", at, e)
		}
		at = e.Position
	}
	return next, err
}

// checkPage reads both keys, now and at a revision a little older.
func checkPage(s *State) error {
	revision := uint64(0)
	for range 2 {
		page, err := s.List(Query{From: "left", Revision: revision})
		if errors.As(err, new(*CompactedError)) {
			return nil
		}
		for _, kv := range page.Items {
			if len(page.Items) != 2 || kv.Value.String() != fmt.Sprint(page.Revision) {
				return fmt.Errorf("at revision %d there is %+v, %w", page.Revision, page.Items, err)
			}
		}
		revision = max(1, page.Revision) - 1
	}
	return nil
}

// checkKept lists a revision until the history has dropped it.
func checkKept(s *State) error {
	revision, err := s.Keep(0)
	if err != nil {
		return err
	}
	defer s.Release(revision)
	for range 100 {
		page, err := s.List(Query{From: "left", Revision: revision})
		if err != nil || revision > 0 && (len(page.Items) != 2 || page.Items[0].Value.String() != fmt.Sprint(revision) || page.Items[1].Value.String() != fmt.Sprint(revision)) {
			return fmt.Errorf("revision %d, which is kept, has %+v, %w", revision, page.Items, err)
		}
	}
	return nil
}

func checkPinned(s *State) error {
	sn := s.Snapshot()
	defer sn.Release()
	var b bytes.Buffer
	if _, err := sn.WriteTo(io.MultiWriter(&b, io.Discard)); err != nil {
		return err
	}
	restored, err := Restore(&b)
	if err != nil {
		return err
	}
	left, revision, _ := restored.Get([]byte("left"))
	right, _, _ := restored.Get([]byte("right"))
	if !bytes.Equal(left.Value.Bytes(), right.Value.Bytes()) || left.ModRevision != revision {
		return fmt.Errorf("at revision %d, left is %+v and right %+v", revision, left, right)
	}
	if got, want := restored.Summary(), sn.Summary(); got != want {
		return fmt.Errorf("restored %+v, pinned %+v", got, want)
	}
	return nil
}
