package bench

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/core/command"
)

// A setup is a cluster and the load on it.
type setup struct {
	store, transport string
	nodes, clients   int
	value            int // bytes
}

func (s setup) String() string {
	return fmt.Sprintf("store=%s/transport=%s/nodes=%d/clients=%d/value=%d", s.store, s.transport, s.nodes, s.clients, s.value)
}

// Run measures commits with every log store and transport of plugs, on clusters of 3 and 5
// nodes in this process with 1 to 256 clients. Each operation is a write that is durable on
// a majority and applied. With -short it measures a representative few.
//
// Latency is reported as p50-µs, p99-µs and p999-µs, and throughput as writes/s. Three
// metrics show how well writes are batched: writes/entry; entries/commit, the entries per
// append to the leader's log store; and syncs/write, which counts the appends of all
// nodes. On Linux, CPU-µs/write is the CPU time of all nodes.
func Run(b *testing.B, plugs app.Plugs) {
	b.Helper()
	setups := matrix(plugs)
	if testing.Short() {
		setups = fewOf(plugs)
	}
	announce(len(setups))
	for _, s := range setups {
		b.Run(s.String(), func(b *testing.B) { measure(b, plugs, s) })
	}
}

func matrix(plugs app.Plugs) (all []setup) {
	for _, store := range slices.Sorted(maps.Keys(plugs.LogStores)) {
		for _, transport := range slices.Sorted(maps.Keys(plugs.Transports)) {
			for _, nodes := range []int{3, 5} {
				for _, clients := range []int{1, 16, 64, 256} {
					all = append(all, setup{store, transport, nodes, clients, 128})
				}
			}
		}
	}
	return all
}

func fewOf(plugs app.Plugs) (few []setup) {
	transport := "tcp"
	if plugs.Transports[transport] == nil {
		transport = slices.Min(slices.Collect(maps.Keys(plugs.Transports)))
	}
	for _, store := range slices.Sorted(maps.Keys(plugs.LogStores)) {
		few = append(few, setup{store, transport, 3, 64, 128})
	}
	return few
}

// perSetup is the time that a cluster needs in addition to the measured time.
const perSetup = time.Second

// announce prints an estimate of the total time. After that, the result lines show
// progress.
func announce(setups int) {
	each := time.Second
	if f := benchtime(); f > 0 {
		each = f
	}
	_, _ = fmt.Fprintf(os.Stderr, "up to %d clusters, about %v for all of them\n",
		setups, (time.Duration(setups) * (each + perSetup)).Round(10*time.Second))
}

func measure(b *testing.B, plugs app.Plugs, s setup) {
	b.Helper()
	c, err := start(b.TempDir(), plugs, s)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := c.close(); err != nil {
			b.Error(err)
		}
	})
	if _, err := c.write(times(10 * s.clients)); err != nil { // warm up connections, files and the pipeline
		b.Fatal(err)
	}
	m, err := c.write(b.Loop)
	if err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(0, "ns/op") // it is 1 / writes/s
	for unit, value := range m.metrics() {
		b.ReportMetric(value, unit)
	}
}

// times returns a function that returns true n times.
func times(n int) func() bool {
	return func() bool {
		n--
		return n >= 0
	}
}

// benchtime returns the duration given by -benchtime, or 0 if the flag gives a count.
func benchtime() time.Duration {
	f := flag.Lookup("test.benchtime")
	if f == nil {
		return 0
	}
	d, err := time.ParseDuration(f.Value.String())
	if err != nil {
		return 0
	}
	return d
}

// keys is the number of distinct keys that are written.
const keys = 10_000

// measured holds the results of a series of writes.
type measured struct {
	latencies []time.Duration // sorted
	took, cpu time.Duration
	stored
	leader stored
}

func (m measured) metrics() map[string]float64 {
	writes := float64(len(m.latencies))
	all := map[string]float64{
		"p50-µs":         m.percentile(500),
		"p99-µs":         m.percentile(990),
		"p999-µs":        m.percentile(999),
		"writes/s":       writes / m.took.Seconds(),
		"writes/entry":   writes / float64(max(m.leader.entries, 1)),
		"entries/commit": float64(m.leader.entries) / float64(max(m.leader.appends, 1)),
		"syncs/write":    float64(m.appends) / writes,
	}
	if m.cpu > 0 {
		all["CPU-µs/write"] = microseconds(m.cpu) / writes
	}
	return all
}

func (m measured) percentile(thousandths int) float64 {
	return microseconds(m.latencies[(len(m.latencies)-1)*thousandths/1000])
}

func microseconds(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 }

// write makes the clients write to the leader for as long as more returns true.
func (c *cluster) write(more func() bool) (m measured, err error) {
	before, leaderBefore, cpu := c.stored(), c.leader().counts(), fleet.CPUOf(os.Getpid())
	due := make(chan int)
	perClient := make([][]time.Duration, c.clients)
	errs := make(chan error, c.clients)
	var writing sync.WaitGroup
	for i := range perClient {
		writing.Go(func() {
			for n := range due {
				began := time.Now()
				if err := c.put(n); err != nil {
					errs <- err
					return
				}
				perClient[i] = append(perClient[i], time.Since(began))
			}
		})
	}
	began := time.Now()
	for n := 0; more(); n++ {
		select {
		case due <- n:
		case err := <-errs:
			close(due)
			writing.Wait()
			return m, err
		}
	}
	close(due)
	writing.Wait()
	m.took = time.Since(began)
	select {
	case err := <-errs:
		return m, err
	default:
	}
	m.latencies = slices.Concat(perClient...)
	slices.Sort(m.latencies)
	m.cpu = fleet.CPUOf(os.Getpid()) - cpu
	m.stored, m.leader = c.stored().since(before), c.leader().counts().since(leaderBefore)
	return m, nil
}

func (c *cluster) put(n int) error {
	key := fmt.Appendf(nil, "bench-%08d", n*7919%keys) // a prime, to spread consecutive writes
	r, err := c.leader().Propose(context.Background(), command.Write(command.Put(key, c.text(n))))
	if err != nil {
		return err
	}
	return r.Err
}

// text returns value number n, a slice of incompressible data.
func (c *cluster) text(n int) []byte {
	at := n * 31 % (len(c.random) - c.value)
	return c.random[at : at+c.value]
}
