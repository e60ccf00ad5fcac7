package fsm

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// A transaction may write a key and then delete its range. The deleted version is then its own write.
func TestPreviousVersionWithinOneRevision(t *testing.T) {
	for name, bulkFrom := range map[string]int{"in bulk": 1, "one by one": 10} {
		t.Run(name, func(t *testing.T) {
			s := New()
			s.bulkFrom = bulkFrom
			applyAll(t, s, command.Write(command.Put([]byte("a"), []byte("first"))))
			applyAll(t, s, command.Write(
				command.Put([]byte("a"), []byte("second")), command.Put([]byte("b"), []byte("new")), command.DeleteRange(nil, nil),
			))
			events, _, err := s.Events(Range{}, Position{Revision: 1}, 0)
			if err != nil || len(events) != 4 {
				t.Fatalf("events are %+v, %v, want two puts and two deletions", events, err)
			}
			for i, want := range []string{"a=first", "b= does not exist", "a=second", "b=new"} {
				was, existed := events[i].Previous()
				got := fmt.Sprintf("%s=%s", was.Key, was.Value)
				if !existed {
					got = events[i].Key + "= does not exist"
				}
				if got != want {
					t.Errorf("before event %d was %s, want %s", i, got, want)
				}
			}
		})
	}
}

// A scan reports every change once and in order, whether or not the history still has it.
func TestScanOutlivesHistory(t *testing.T) {
	for _, keep := range []uint64{1, 7, 50, 1000} {
		s := applied(t, command.Configure(&pb.Settings{HistoryRevisions: new(keep)}))
		write := func(i int) {
			applyAll(t, s, command.Write(command.Put(fmt.Appendf(nil, "a%d", i), nil), command.Put(fmt.Appendf(nil, "b%d", i), nil)))
		}
		write(1)
		scan, from := s.Scan(1)
		if from != 1 {
			t.Fatalf("the scan is behind %d, want 1", from)
		}
		var got, want []string
		for i := 2; i < 500; i++ {
			write(i)
			want = append(want, fmt.Sprint("a", i, " ", i), fmt.Sprint("b", i, " ", i))
			if i%(i/3+1) != 0 && i != 499 {
				continue
			}
			changed, revision := scan.Next()
			for key, at := range changed {
				got = append(got, fmt.Sprint(key, " ", at))
			}
			if revision != uint64(i) || !slices.Equal(got, want) {
				t.Fatalf("keeping %d revisions, at %d: got %d changes until %d, want %d", keep, i, len(got), revision, len(want))
			}
		}
		if changed, _ := scan.Next(); len(slices.Collect(keysOf(changed))) != 0 {
			t.Error("changes were told twice")
		}
		scan.End()
		for i := range 100 {
			write(i)
		}
		if len(scan.missed) != 0 || len(s.history.scans) != 0 {
			t.Error("changes are kept for a scan that has ended")
		}
	}
}

func keysOf(changed func(func(string, uint64) bool)) func(func(string) bool) {
	return func(yield func(string) bool) {
		changed(func(key string, _ uint64) bool { return yield(key) })
	}
}

func TestScanBeginsWithHistory(t *testing.T) {
	s := applied(t, command.Configure(&pb.Settings{HistoryRevisions: proto.Uint64(5)}))
	for range 20 {
		applyAll(t, s, command.Write(command.Put([]byte("a"), nil)))
	}
	for after, want := range map[uint64]uint64{0: 15, 15: 15, 18: 18, 20: 20, 30: 20} {
		scan, from := s.Scan(after)
		changed, revision := scan.Next()
		if n := len(slices.Collect(keysOf(changed))); from != want || revision != 20 || n != int(20-want) {
			t.Errorf("behind %d: got %d changes from %d to %d, want them from %d", after, n, from, revision, want)
		}
	}
}

func TestScanNearCompaction(t *testing.T) {
	for what, settings := range map[string]*pb.Settings{
		"revisions": {HistoryRevisions: proto.Uint64(20)},
		"bytes":     {HistoryBytes: proto.Uint64(20 * (changeBytes + 112))}, // each supersedes a value of 100 bytes
	} {
		s := applied(t, command.Configure(settings))
		scan, _ := s.Scan(0)
		var fading []uint64
		for revision := uint64(1); revision <= 100; revision++ {
			applyAll(t, s, command.Write(command.Put([]byte("a"), make([]byte, 100))))
			if revision >= 50 && scan.NearCompaction(50) {
				fading = append(fading, revision)
			}
		}
		if len(fading) == 0 || fading[0] < 57 || fading[0] > 62 || len(fading) != int(101-fading[0]) {
			t.Errorf("%s: revision 50 fades at %v, want from about 60 on", what, fading)
		}
	}
}
