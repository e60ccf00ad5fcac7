package fsm

import (
	"cmp"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func TestLeaseAge(t *testing.T) {
	var s *State
	apply := func(term uint64, commands ...*pb.Command) {
		for _, c := range commands {
			s.Advance(s.index+1, term) // Raft's own entry must not hide a new term
			if err := s.ApplyEntry(Entry{Index: s.index + 1, Term: term, Version: newest, Time: epoch, Commands: []*pb.Command{c}}, nil)[0].Err; err != nil {
				t.Fatal(err)
			}
			s = restored(t, cmp.Or(s.Successor(), s))
		}
	}
	age := func(term uint64) *pb.Command { return command.AgeLeases(term, time.Second) }
	for _, tc := range []struct {
		name string
		then func() // after term 2 has counted a second
		want time.Duration
	}{
		{"adds up over terms", func() { apply(2, age(2)); apply(3, age(3)) }, 3 * time.Second},
		{"stops at the TTL", func() { apply(2, command.AgeLeases(2, time.Hour)) }, time.Minute},
		{"renewed", func() { apply(2, command.KeepLease(7), age(2)) }, 0},
		{"renewed and inherited again", func() { apply(2, command.KeepLease(7)); apply(3, age(2), age(3)) }, time.Second},
		{"granted again", func() { apply(2, command.RevokeLease(7, 0), grantSeven(), age(2)) }, 0},
		{"restored", func() { apply(3, append(restoration(1, snapshotOf(t, s), 1<<20, false), age(3))...) }, 0},
		{"recovered", func() { s.ForceNewCluster(99, 2, epoch, "new", "node0"); apply(3, command.Noop()) }, 0},
	} {
		s = New()
		apply(1, grantSeven(), age(1))
		apply(2, age(2))
		tc.then()
		if l, found := s.FindLease(7); !found || l.Elapsed != tc.want {
			t.Errorf("%s: got %+v, want %v elapsed", tc.name, l, tc.want)
		}
	}
}
