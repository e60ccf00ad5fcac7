package fsm

import (
	"math/rand/v2"
	"testing"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// BenchmarkSession measures a write in a session with as many in flight as a busy Go client has, and
// one without a session. They arrive 64 per entry, roughly in order.
func BenchmarkSession(b *testing.B) {
	const together, underWay = 64, 1000
	for _, name := range []string{"none", "one"} {
		b.Run(name, func(b *testing.B) {
			s := New()
			session := applyOne(s, command.OpenSession()).ID
			commands := make([]*pb.Command, together)
			for i := range commands {
				commands[i] = command.Write(command.Put([]byte{byte(i)}, make([]byte, 128)))
			}
			random := rand.New(rand.NewPCG(1, 2))
			index, term := s.Index()
			b.ReportAllocs()
			for n := uint64(1); n <= uint64(b.N); n += together {
				for i, at := range random.Perm(together) {
					if name == "one" {
						request := n + uint64(at)
						command.InSession(commands[i], session, request, max(request, underWay)-underWay)
					}
				}
				index++
				for _, r := range s.Apply(index, term, commands) {
					if r.Err != nil {
						b.Fatal(r.Err)
					}
				}
			}
		})
	}
}
