package bench

import (
	"errors"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/app"
)

// minWrites is the number of writes that a 99th percentile needs. One client of a distant quorum
// makes fewer in a second, so a measurement goes on until it has them, unless -benchtime is a count.
const minWrites = 100

// A result is one measurement of a setup.
type result struct {
	setup
	cpus            int
	skipped, failed bool
	verdict         verdict

	p50, p99  time.Duration
	perSecond float64
	busy      float64       // the fraction of the CPUs that the cluster used
	late      time.Duration // how late the links delivered, on average
	limit     limit
}

// A trial is a measurement in progress.
type trial struct {
	result
	err     error
	cluster *cluster
	writes  measured // of all rounds
}

// measureRow measures setups that differ only in their backends. Their clusters run side by side and
// take turns at writing, so that a disturbance of the machine affects them alike.
func measureRow(tb testing.TB, plugs app.Plugs, vetted verdicts, row []setup) []*trial {
	tb.Helper()
	dir := tb.TempDir()
	l, err := measureLimit(dir, row[0])
	var trials []*trial
	for _, s := range row {
		r := result{setup: s, cpus: runtime.GOMAXPROCS(0), limit: l, verdict: vetted.of(tb, plugs, s.store)}
		trials = append(trials, &trial{result: r, err: errors.Join(err, r.verdict.err)})
	}
	var starting sync.WaitGroup
	for _, t := range trials {
		starting.Go(func() { t.try(func() error { return t.start(dir, plugs) }) })
	}
	starting.Wait()
	for round := range minRounds {
		for _, t := range trials {
			t.try(func() error { return t.write(round) })
		}
	}
	for _, t := range trials {
		t.finish()
	}
	return trials
}

// try runs a step, unless an earlier one has failed.
func (t *trial) try(step func() error) {
	if t.err == nil {
		t.err = step()
	}
}

func (t *trial) start(parent string, plugs app.Plugs) error {
	dir, err := os.MkdirTemp(parent, "cluster")
	if err != nil {
		return err
	}
	if t.cluster, err = start(dir, plugs, t.setup); err != nil {
		return err
	}
	return t.cluster.warmUp(t.learningTime())
}

// write runs one round, which has its share of -benchtime.
func (t *trial) write(round int) error {
	d, writes := t.budget(benchtime())
	enough, began := times((writes+round)/minRounds), time.Now()
	before := t.cluster.delivered()
	m, err := t.cluster.write(func() bool { return enough() || time.Since(began) < d/minRounds })
	after := t.cluster.delivered()
	t.late += (after.Late - before.Late) / time.Duration(max(after.Writes-before.Writes, 1)) / minRounds
	t.writes = measured{append(t.writes.latencies, m.latencies...), t.writes.took + m.took, t.writes.cpu + m.cpu}
	return err
}

// budget returns the least duration and number of writes of a measurement, given those of -benchtime.
// Where the network dominates, the backends differ little, and get half the time.
func (s setup) budget(d time.Duration, writes int) (time.Duration, int) {
	switch {
	case d == 0:
		return 0, writes
	case s.network.delayed():
		return d / 2, minWrites
	}
	return d, minWrites
}

// finish stops the cluster, and completes the result.
func (t *trial) finish() {
	if t.cluster != nil {
		t.err = errors.Join(t.err, t.cluster.close())
		t.cluster = nil
	}
	t.skipped = errors.Is(t.err, errNoDelay)
	if t.failed = t.err != nil && !t.skipped; t.err != nil {
		return
	}
	m := t.writes
	slices.Sort(m.latencies)
	t.p50, t.p99, t.perSecond = m.percentile(500), m.percentile(990), m.perSecond()
	t.busy = m.cpu.Seconds() / m.took.Seconds() / float64(min(t.cpus, runtime.NumCPU()))
}

// warmUpRounds is the number of writes per client that prepare connections, files and pipelines.
const warmUpRounds = 5

// learningTime returns how long the nodes get to learn the delays, which begin only after the cluster
// has formed. They go by the fastest of their last eight heartbeats.
func (s setup) learningTime() time.Duration {
	const heartbeats, longestPause = 8, 200 * ms
	if s.clients == 1 || !s.network.delayed() { // a single small write is never held back
		return 0
	}
	return heartbeats * (longestPause + s.network.roundTrips[s.nodes-2])
}

// warmUp writes for at least d.
func (c *cluster) warmUp(d time.Duration) error {
	for began, more := time.Now(), true; more; more = time.Since(began) < d {
		if _, err := c.write(times(warmUpRounds * c.clients)); err != nil {
			return err
		}
	}
	return nil
}
