package bench

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
)

// keys is the number of distinct keys that are written.
const keys = 10_000

// measured holds the results of a series of writes.
type measured struct {
	latencies []time.Duration // sorted
	took, cpu time.Duration
}

func (m measured) percentile(thousandths int) time.Duration {
	return m.latencies[(len(m.latencies)-1)*thousandths/1000]
}

func (m measured) perSecond() float64 { return float64(len(m.latencies)) / m.took.Seconds() }

func microseconds(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 }

func milliseconds(d time.Duration) float64 { return float64(d) / float64(ms) }

// times returns a function that returns true n times.
func times(n int) func() bool {
	return func() bool {
		n--
		return n >= 0
	}
}

// write makes the clients write to the leader for as long as more returns true.
func (c *cluster) write(more func() bool) (m measured, err error) {
	cpu := fleet.CPUOf(os.Getpid())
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
	return m, nil
}

func (c *cluster) put(n int) error {
	_, err := c.propose(c.leader(), command.Write(command.Put(key(n*7919%keys), c.text(n)))) // a prime, to spread consecutive writes
	return err
}

func (c *cluster) propose(to *node.Node, cmd *pb.Command) (revision uint64, err error) {
	r, err := to.Propose(c.healthy, cmd)
	return r.Revision, cmp.Or(context.Cause(c.healthy), err, r.Err)
}

func key(n int) []byte { return fmt.Appendf(nil, "bench-%08d", n) }

// text returns value number n, a slice of incompressible data. Consecutive values do not overlap, or
// a store could compress them together.
func (c *cluster) text(n int) []byte {
	at := int(int64(n) * int64(c.value+31) % int64(len(c.random)-c.value))
	return c.random[at : at+c.value]
}
