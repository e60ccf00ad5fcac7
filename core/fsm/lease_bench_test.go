package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// BenchmarkLeases grants a lease and revokes the oldest, with increasing numbers of other leases.
func BenchmarkLeases(b *testing.B) {
	for _, leases := range []int{1000, 100_000, 1_000_000} {
		b.Run(fmt.Sprintf("leases=%d", leases), func(b *testing.B) {
			s, grants := New(), make([]*pb.Command, leases)
			for i := range grants {
				grants[i] = command.GrantLease(time.Hour)
			}
			s.Apply(1, 1, grants)
			index, oldest := uint64(1), uint64(1)
			for b.Loop() {
				index++
				results := s.Apply(index, 1, []*pb.Command{grants[0], command.RevokeLease(oldest, 1)})
				if err := results[1].Err; err != nil {
					b.Fatal(err)
				}
				oldest++
			}
		})
	}
}

// BenchmarkFirstEntryOfTerm marks leases as inherited, all of which were renewed in the last term.
func BenchmarkFirstEntryOfTerm(b *testing.B) {
	s := New()
	for range 100_000 {
		applyNewest(s, command.GrantLease(time.Hour))
	}
	for b.Loop() {
		b.StopTimer()
		s.restartLeases()
		b.StartTimer()
		s.Apply(s.index+1, s.term+1, []*pb.Command{command.Noop()})
	}
}
