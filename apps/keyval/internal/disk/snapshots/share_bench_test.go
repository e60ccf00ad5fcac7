package snapshots

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

const (
	benchKeys  = 200_000
	benchValue = 1000
)

// BenchmarkSharedSnapshots changes some keys and writes a snapshot, alternately with and without
// shared files. It reports the cost of sharing relative to not sharing, and the time to start.
func BenchmarkSharedSnapshots(b *testing.B) {
	for _, random := range []bool{false, true} {
		for _, permille := range []int{1, 10, 100} {
			where := map[bool]string{false: "neighbours", true: "random"}[random]
			b.Run(fmt.Sprintf("%s=%.1f%%", where, float64(permille)/10), func(b *testing.B) { benchShared(b, random, permille) })
		}
	}
}

func benchShared(b *testing.B, random bool, permille int) {
	r, state, index := rand.New(rand.NewPCG(1, 2)), fsm.New(), uint64(0)
	apply := func(c *pb.Command) {
		index++
		state.Apply(index, 1, []*pb.Command{c})
	}
	put := func(key int) {
		value := make([]byte, benchValue)
		for i := range value {
			value[i] = byte(r.Uint32())
		}
		apply(command.Write(command.Put(fmt.Appendf(nil, "user/%08d", key), value)))
	}
	apply(command.Configure(&pb.Settings{HistoryRevisions: proto.Uint64(1)})) // it would delay changes
	for key := range benchKeys {
		put(key)
	}
	var stores [2]raft.SnapshotStore
	var dirs [2]string
	var written [2]int64
	var took [2]time.Duration
	for i, note := range []func(bool) error{nil, func(bool) error { return nil }} {
		dirs[i] = b.TempDir()
		var err error
		if stores[i], err = OpenShared(dirs[i], slog.New(slog.DiscardHandler), note); err != nil {
			b.Fatal(err)
		}
	}
	write := func(i int) {
		start := time.Now()
		_, trans := raft.NewInmemTransport("")
		begun, err := stores[i].Create(1, index, 1, raft.Configuration{}, 1, trans)
		if err != nil {
			b.Fatal(err)
		}
		pinned := state.Snapshot()
		defer pinned.Release()
		if _, err := pinned.WriteTo(begun); err != nil {
			b.Fatal(err)
		}
		if err := begun.Close(); err != nil {
			b.Fatal(err)
		}
		took[i] += time.Since(start)
		for _, name := range []string{stateFile, listFile, indexFile} {
			if info, err := os.Stat(filepath.Join(dirs[i], "snapshots", begun.ID(), name)); err == nil {
				written[i] += info.Size()
			}
		}
	}
	write(0)
	write(1)
	written, took = [2]int64{}, [2]time.Duration{}
	for turn := 0; b.Loop(); turn++ {
		first := r.IntN(benchKeys)
		for n := range benchKeys * permille / 1000 {
			if random {
				put(r.IntN(benchKeys))
			} else {
				put((first + n) % benchKeys)
			}
		}
		write(turn % 2)
		write(1 - turn%2)
	}
	var restored [2]time.Duration
	for turn := range 4 {
		restored[turn%2] += restoreNewest(b, stores[turn%2])
	}
	b.ReportMetric(float64(restored[1])/float64(restored[0]), "restore-ratio")
	b.ReportMetric(float64(written[1])/float64(written[0]), "bytes-ratio")
	b.ReportMetric(float64(took[1])/float64(took[0]), "time-ratio")
	b.ReportMetric(float64(took[0].Milliseconds())/float64(b.N), "unshared-ms")
	b.ReportMetric(0, "ns/op")
}

// restoreNewest restores the newest snapshot, as a starting node does.
func restoreNewest(b *testing.B, s raft.SnapshotStore) time.Duration {
	b.Helper()
	start := time.Now()
	all, err := s.List()
	if err != nil {
		b.Fatal(err)
	}
	_, rc, err := s.Open(all[0].ID)
	if err != nil {
		b.Fatal(err)
	}
	if _, err := fsm.Restore(rc); err != nil {
		b.Fatal(err)
	}
	if err := rc.Close(); err != nil {
		b.Fatal(err)
	}
	return time.Since(start)
}
