package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// A view keeps its keys and deletions, whatever is written, compacted and swept afterwards.
func TestViewIsUnaffectedByLaterEntries(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := inBulk(t, New())
		apply := func(entry ...*pb.Command) {
			index, _ := s.Index()
			s.ApplyEntry(Entry{Index: index + 1, Term: 1, Version: newest, Commands: entry}, nil)
		}
		random := func() {
			for _, entry := range rapid.SliceOfN(rapid.SliceOfN(commands, 1, 4), 0, 30).Draw(t, "entries") {
				apply(entry...)
			}
		}
		apply(command.GrantLease(time.Second), command.OpenSession(), command.GrantLease(time.Second))
		random()

		page, err := s.List(Query{})
		if err != nil {
			t.Fatal(err)
		}
		slices.SortStableFunc(page.Items, func(a, b KeyValue) int { return cmp.Compare(a.ModRevision, b.ModRevision) })
		var deleted []string
		if s.Oldest() < page.Revision {
			events, _, err := s.Events(Range{}, Position{Revision: page.Revision - 1}, 1000)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range events {
				if e.Deleted {
					deleted = append(deleted, e.Key)
				}
			}
		}
		v := s.View()

		random()
		apply(command.Write(command.DeleteRange(nil, nil)))
		apply(command.Compact(s.Revision()))
		for s.Sweep() {
		}
		if got := slices.Collect(v.Keys()); v.Revision != page.Revision || fmt.Sprint(got) != fmt.Sprint(page.Items) {
			t.Fatalf("got %v at revision %d, want %v at %d", got, v.Revision, page.Items, page.Revision)
		}
		if got := slices.Collect(v.Deleted()); !slices.Equal(got, deleted) {
			t.Fatalf("got the deletions %q, want %q", got, deleted)
		}
		v.Release()
		v.Release()
		if checkInside(t, s); len(s.pins) > 0 {
			t.Fatalf("%d pins are left", len(s.pins))
		}
	})
}

func TestViewOmitsDefaultSettings(t *testing.T) {
	s, want := New(), &pb.Settings{QuotaBytes: new(defaultQuota), MaxKeyBytes: proto.Uint64(7)}
	applyNewest(s, command.Configure(want))
	v := s.View()
	defer v.Release()
	if !proto.Equal(v.Settings, want) {
		t.Errorf("got %v, want %v", v.Settings, want)
	}
}

// A cluster that starts from a view would take its quota for an operator's.
func TestViewOmitsDefaultQuota(t *testing.T) {
	quota := &pb.Settings{QuotaBytes: new(uint64(50 << 20))}
	for c, want := range map[*pb.Command]bool{command.ConfigureDefaults(quota): false, command.Configure(quota): true} {
		v := follow(t, New(), c).View()
		if got := v.Settings.QuotaBytes != nil; got != want {
			t.Errorf("%v: got a quota %t, want %t", c, got, want)
		}
		v.Release()
	}
}
