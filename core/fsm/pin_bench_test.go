//go:build unix

package fsm

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// BenchmarkKeep updates a million keys while listings in progress keep revisions that the history has
// dropped.
func BenchmarkKeep(b *testing.B) {
	for _, listings := range []int{0, 1, maxKeptCompacted} {
		b.Run(fmt.Sprintf("listings=%d", listings), func(b *testing.B) {
			s := &stateStore{state: benchState()}
			s.state.kept.maxBytes = 1 << 40
			s.state.Apply(s.index, 1, []*pb.Command{command.Configure(&pb.Settings{HistoryRevisions: proto.Uint64(1000)})})
			keys, value := benchBatchOf(), make([]byte, benchValue)
			random := rand.New(rand.NewPCG(1, 2))
			put := func(n int) {
				for range n {
					for i := range keys {
						benchKey(keys[i], random.IntN(benchKeys))
					}
					s.put(keys, value)
				}
			}
			for range listings {
				if _, err := s.state.Keep(0); err != nil {
					b.Fatal(err)
				}
				put(10)
			}
			put(100)
			report := startPuts(b)
			put(b.N / benchBatch)
			report()
			if behind := len(s.state.kept.all); behind != listings {
				b.Errorf("%d revisions are kept, want %d", behind, listings)
			}
		})
	}
}
