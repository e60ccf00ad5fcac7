//go:build long

package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// usual is the setup that the other benchmarks vary.
var usual = setup{store: "wal", transport: "tcp", nodes: 3, clients: 64, value: 128}

// BenchmarkTransports measures commits over each built-in transport.
func BenchmarkTransports(b *testing.B) {
	var all []setup
	for _, transport := range slices.Sorted(maps.Keys(app.Builtin().Transports)) {
		for _, clients := range []int{1, 256} {
			s := usual
			s.transport, s.clients = transport, clients
			all = append(all, s)
		}
	}
	measureInDetail(b, all)
}

// BenchmarkGrowth measures commits with increasing numbers of clients, nodes and bytes.
func BenchmarkGrowth(b *testing.B) {
	if testing.Short() {
		b.Skip("BenchmarkCommit has the usual size")
	}
	var all []setup
	for _, clients := range []int{1, 4, 16, 64, 256, 1024, 4096} {
		s := usual
		s.clients = clients
		all = append(all, s)
	}
	for _, nodes := range []int{1, 5, 7} {
		s := usual
		s.nodes = nodes
		all = append(all, s)
	}
	for _, value := range []int{16, 1 << 10, 8 << 10, 64 << 10} {
		s := usual
		s.value = value
		all = append(all, s)
	}
	measureInDetail(b, all)
}

// measureInDetail also reports how well writes are batched: writes/entry; entries/commit, the
// entries per append to the leader's log store; and syncs/write, which counts the appends of all
// nodes. On Linux, CPU-µs/write is the CPU time of all nodes.
func measureInDetail(b *testing.B, all []setup) {
	b.Helper()
	for _, s := range all {
		name := fmt.Sprintf("store=%s/transport=%s/nodes=%d/clients=%d/value=%d", s.store, s.transport, s.nodes, s.clients, s.value)
		b.Run(name, func(b *testing.B) {
			m, err := startWarm(b, app.Builtin(), s).write(b.Loop)
			if err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(0, "ns/op") // it is 1 / writes/s
			for unit, value := range m.metrics() {
				b.ReportMetric(value, unit)
			}
		})
	}
}

func (m measured) metrics() map[string]float64 {
	writes := float64(len(m.latencies))
	all := map[string]float64{
		"p50-µs":         microseconds(m.percentile(500)),
		"p99-µs":         microseconds(m.percentile(990)),
		"p999-µs":        microseconds(m.percentile(999)),
		"writes/s":       m.perSecond(),
		"writes/entry":   writes / float64(max(m.leader.entries, 1)),
		"entries/commit": float64(m.leader.entries) / float64(max(m.leader.appends, 1)),
		"syncs/write":    float64(m.appends) / writes,
	}
	if m.cpu > 0 {
		all["CPU-µs/write"] = microseconds(m.cpu) / writes
	}
	return all
}

// BenchmarkRecovery measures how long a node needs after a crash until it serves its data
// (recovery-ms), from a log of many writes to few keys and to as many keys. state-MB is the node's
// memory then, and log-MB the size of its log on disk.
func BenchmarkRecovery(b *testing.B) {
	sizes := []struct{ keys, writes int }{
		{10_000, 10_000},
		{10_000, 100_000},
		{10_000, 1_000_000},
		{100_000, 100_000},
		{1_000_000, 1_000_000},
		{10_000_000, 10_000_000},
	}
	if testing.Short() {
		sizes = sizes[:1]
	}
	for _, size := range sizes {
		b.Run(fmt.Sprintf("store=%s/keys=%d/writes=%d", usual.store, size.keys, size.writes), func(b *testing.B) {
			recovery(b, size.keys, size.writes)
		})
	}
}

func recovery(b *testing.B, keys, writes int) {
	s := usual
	s.nodes, s.value = 1, 32
	dir := b.TempDir()
	c, err := start(dir, app.Builtin(), s)
	if err != nil {
		b.Fatal(err)
	}
	if err := c.load(keys, writes); err != nil {
		b.Fatal(err)
	}
	if err := c.close(); err != nil {
		b.Fatal(err)
	}
	c.members, c.closers = nil, nil
	empty := heap()
	var took time.Duration
	rounds := 0
	for b.Loop() {
		began := time.Now()
		if err := c.reopen(); err != nil {
			b.Fatal(err)
		}
		took += time.Since(began)
		if rounds++; rounds == 1 {
			b.ReportMetric(heap()-empty, "state-MB")
		}
		if err := c.close(); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(took.Milliseconds())/float64(rounds), "recovery-ms")
	b.ReportMetric(onDisk(b, dir), "log-MB")
}

// reopen restarts a closed single-node cluster and returns when it serves its data.
func (c *cluster) reopen() error {
	c.members, c.closers = nil, nil
	if _, err := c.open(0, false); err != nil {
		return errors.Join(err, c.close())
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	return c.lead(ctx)
}

// load writes many keys with each command.
func (c *cluster) load(keys, writes int) error {
	const together = 100
	for n := 0; n < writes; n += together {
		mutations := make([]*pb.Mutation, 0, together)
		for i := n; i < min(n+together, writes); i++ {
			mutations = append(mutations, command.Put(fmt.Appendf(nil, "bench-%08d", i%keys), c.text(i)))
		}
		r, err := c.leader().Propose(context.Background(), command.Write(mutations...))
		if err != nil {
			return err
		}
		if r.Err != nil {
			return r.Err
		}
	}
	return nil
}

// heap returns the live heap, in MB.
func heap() float64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc) / 1e6
}

// onDisk returns the size of the files below dir, in MB.
func onDisk(b *testing.B, dir string) float64 {
	b.Helper()
	bytes, err := datadir.Size(dir)
	if err != nil {
		b.Fatal(err)
	}
	return float64(bytes) / 1e6
}
