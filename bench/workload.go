package bench

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
)

// A workload is a cluster that gets writes at a fixed rate, whether or not earlier ones are
// answered (an open loop).
type workload struct {
	setup
	rate     int // writes per second
	duration time.Duration
}

const (
	// minTruncations is how often each node truncates its log before a workload ends.
	minTruncations = 3

	// stateBytes bounds the keys, and also their history. The snapshots of a large state would take
	// the CPUs and the disk that all nodes share, whatever the log store.
	stateBytes = 256 << 10

	// The defaults of [node.Timing].
	snapshotBytes, trailingLogs, logCache = 64 << 20, 10240, 512

	// patience bounds the wait for a write, for overdue truncations, and for followers.
	patience = time.Minute
)

// writeBytes is about what a write adds to the log.
func (w workload) writeBytes() int { return w.value + 32 }

func (w workload) keys() int { return max(stateBytes/w.writeBytes(), 1) }

// due returns when write number n is due, counted from the first.
func (w workload) due(n int) time.Duration {
	return time.Duration(n) * time.Second / time.Duration(w.rate)
}

// cycle returns the number of writes from one snapshot to the next. That is a node's default, or fewer
// if the duration would otherwise end before the last truncation has had its effect.
func (w workload) cycle() int {
	writes := w.duration.Seconds() * float64(w.rate)
	return max(min(int(writes/(minTruncations+0.6)), snapshotBytes/w.writeBytes()), 2)
}

// aftermath is how long a truncation may still have effects, because a store or the disk defers work.
func (w workload) aftermath() time.Duration { return w.due(w.cycle()) / 4 }

// timing lets the first snapshot already truncate the log, unless many writes share an entry. As with
// the defaults, a truncation leaves the cached entries alone.
func (w workload) timing() node.Timing {
	trailing := min(w.cycle()/2, trailingLogs)
	return node.Timing{SnapshotBytes: int64(w.cycle() * w.writeBytes()), TrailingLogs: uint64(trailing), LogCache: min(trailing, logCache)}
}

// run starts the cluster in dir, writes to it, stops it, and checks its data.
func (w workload) run(dir string, plugs app.Plugs, volatile bool) (*recording, error) {
	c, err := startWith(dir, plugs, w.setup, w.timing())
	if err != nil {
		return nil, err
	}
	r, err := w.record(c)
	if err == nil {
		err = w.checkState(c, r)
	}
	if err == nil {
		err = c.stopNodes()
	}
	if err == nil {
		err = c.eachLog((*auditedLog).checkStopped)
	}
	if err != nil {
		c.fail(err)
	}
	if err := cmp.Or(c.close(), context.Cause(c.healthy)); err != nil {
		return nil, err
	}
	if volatile || w.store == inMemory {
		return r, nil
	}
	if err := c.eachLog(func(l *auditedLog) error { return l.checkReopened(plugs.LogStores[w.store]) }); err != nil {
		return nil, fmt.Errorf("after a restart: %w", err)
	}
	return r, nil
}

// record writes for the duration, and then until every node has truncated its log often enough.
func (w workload) record(c *cluster) (*recording, error) {
	_, err := c.proposeWithRetry(command.Configure(&pb.Settings{
		HistoryBytes: new(uint64(stateBytes)), JournalBytes: new(uint64(0)), MaxValueBytes: new(uint64(max(w.value, 1<<20))),
	}))
	if err != nil {
		return nil, err
	}
	timer, err := newTimer()
	if err != nil {
		return nil, err
	}
	defer timer.stop()

	// This bounds the memory under overload. The wait for a slot counts as latency.
	slots := make(chan struct{}, min(max(32<<20/w.writeBytes(), 2), 4096))
	var writing sync.WaitGroup
	diskBefore := diskBytes()
	r := &recording{workload: w, began: time.Now()}
	for n := 0; c.healthy.Err() == nil && !w.finished(c, r.began, n); n++ {
		due, one := r.began.Add(w.due(n)), new(ack)
		if err := timer.sleep(time.Until(due)); err != nil {
			c.fail(err)
		}
		slots <- struct{}{}
		r.acks = append(r.acks, one)
		writing.Go(func() {
			revision, err := c.proposeWithRetry(command.Write(command.Put(key(n%w.keys()), c.text(n))))
			*one = ack{time.Since(due), revision}
			if <-slots; err != nil {
				c.fail(err)
			}
		})
	}
	writing.Wait()
	r.took, r.diskBytes = time.Since(r.began), diskBytes()-diskBefore
	for _, l := range c.logs {
		r.truncations = append(r.truncations, l.truncationsSince(r.began))
	}
	return r, context.Cause(c.healthy)
}

// finished reports whether the workload ends before write number n. A cluster that cannot keep up
// gets twice the duration.
func (w workload) finished(c *cluster, began time.Time, n int) bool {
	overtime := time.Since(began) - 2*w.duration
	if w.due(n) < w.duration && overtime < 0 {
		return false
	}
	i := slices.IndexFunc(c.logs, func(l *auditedLog) bool {
		done := l.truncationsSince(began)
		return len(done) < minTruncations || time.Since(done[minTruncations-1].ended) < w.aftermath()
	})
	if i >= 0 && overtime > patience {
		c.fail(fmt.Errorf("node %d did not truncate its log %d times in %v: check the free disk space, or lower -steady.rate",
			i, minTruncations, 2*w.duration+patience))
	}
	return i < 0
}

// proposeWithRetry repeats a command after load shedding or an election, as a client would. Either
// then shows as a stall.
func (c *cluster) proposeWithRetry(cmd *pb.Command) (revision uint64, err error) {
	for began := time.Now(); time.Since(began) < patience; {
		for _, m := range c.members {
			if revision, err = c.propose(m, cmd); !errors.As(err, new(*node.NotLeaderError)) {
				break
			}
		}
		if !isTemporary(err) {
			return revision, err
		}
		time.Sleep(500 * ms) // thousands of quicker retries would prolong an overload
	}
	return 0, fmt.Errorf("a write was refused for %v: %w: lower -steady.rate, or use an idle machine", patience, err)
}

func isTemporary(err error) bool {
	return errors.Is(err, node.ErrBusy) || errors.Is(err, node.ErrNoLeader) || errors.Is(err, node.ErrUnknownOutcome) ||
		errors.As(err, new(*node.NotLeaderError))
}

// checkState checks that every node has the last acknowledged value of every key.
func (w workload) checkState(c *cluster, r *recording) error {
	newest := make(map[int]int) // the number of the write, by key
	for n, a := range r.acks {
		if before, ok := newest[n%w.keys()]; !ok || a.revision > r.acks[before].revision {
			newest[n%w.keys()] = n
		}
	}
	last := slices.Max(figures(r.acks, func(a *ack) uint64 { return a.revision }))
	ctx, cancel := context.WithTimeout(c.healthy, patience)
	defer cancel()
	for i, m := range c.members {
		if err := poll(ctx, func() bool { return m.Revision() >= last }); err != nil {
			return fmt.Errorf("wait for node %d to apply all writes: %w", i, err)
		}
		for k, n := range newest {
			if got := m.Get(key(k)); got.ModRevision != r.acks[n].revision || !bytes.Equal(got.Value.Bytes(), c.text(n)) {
				return fmt.Errorf("node %d lacks the value of %s that was acknowledged at revision %d", i, key(k), r.acks[n].revision)
			}
		}
	}
	return nil
}

// A recording holds what happened during a workload.
type recording struct {
	workload
	began       time.Time
	took        time.Duration
	acks        []*ack         // by the number of the write
	truncations [][]truncation // by node
	diskBytes   int64          // of all nodes; 0 if unknown
}

type ack struct {
	latency  time.Duration // since the write was due
	revision uint64
}

// steadyFigures summarize a recording.
type steadyFigures struct {
	p50, p99    time.Duration
	quietP99    time.Duration // of the writes between truncations; 0 if there were none
	stall       time.Duration // the longest latency
	perSecond   float64
	disk        int64 // bytes per write and node; 0 if unknown
	volume      int64 // bytes of all values
	truncations int   // of the leader
}

func (r *recording) figures() steadyFigures {
	all, quiet := measured{took: max(r.took, r.due(len(r.acks)))}, measured{}
	truncations := slices.Concat(r.truncations...)
	for n, a := range r.acks {
		due := r.began.Add(r.due(n))
		all.latencies = append(all.latencies, a.latency)
		if !slices.ContainsFunc(truncations, func(t truncation) bool {
			return due.Add(a.latency).After(t.snapshotBegan) && due.Before(t.ended.Add(r.aftermath()))
		}) {
			quiet.latencies = append(quiet.latencies, a.latency)
		}
	}
	slices.Sort(all.latencies)
	slices.Sort(quiet.latencies)
	f := steadyFigures{
		p50: all.percentile(500), p99: all.percentile(990), stall: all.percentile(1000), perSecond: all.perSecond(),
		disk: r.diskBytes / int64(len(r.acks)*r.nodes), volume: int64(len(r.acks)) * int64(r.value), truncations: len(r.truncations[0]),
	}
	if len(quiet.latencies) > 0 {
		f.quietP99 = quiet.percentile(990)
	}
	return f
}

// A series is the latency over time, for a chart. All times are in microseconds.
type series struct {
	Name        string  `json:"series"`
	Step        int64   `json:"step_us"`
	Slowest     []int64 `json:"slowest_us"`     // of the writes that were due in each step
	Truncations []int64 `json:"truncations_us"` // when the leader began them
}

func (r *recording) series(name string) series {
	const points = 200
	writes := max(len(r.acks)/points, 1)
	s := series{Name: name, Step: r.due(writes).Microseconds()}
	for step := range slices.Chunk(r.acks, writes) {
		s.Slowest = append(s.Slowest, slices.Max(figures(step, func(a *ack) int64 { return a.latency.Microseconds() })))
	}
	for _, t := range r.truncations[0] {
		s.Truncations = append(s.Truncations, t.began.Sub(r.began).Microseconds())
	}
	return s
}
