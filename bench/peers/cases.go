package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/load"
)

// A Case is a workload that all peers run.
type Case struct {
	Op      string // write, read-stale, read-linearizable, leader-killed, or one from shown.go
	Nodes   int
	Clients int
}

func (c Case) String() string {
	return fmt.Sprintf("op=%s/nodes=%d/clients=%d", c.Op, c.Nodes, c.Clients)
}

const leaderKilled = "leader-killed"

// cases returns the cases in the order in which they run. Those that harm the cluster come
// last.
func cases() []Case {
	return append([]Case{
		{"write", 3, 1},
		{shownStale, 3, 1},
		{shownLinearizable, 3, 1},
		{shownWatch, 3, 1},
		{"write", 3, 64},
		{"write", 3, 256},
		{"write", 3, 1000},
		{"read-" + string(Linearizable), 3, 64},
		{"read-" + string(Linearizable), 3, 256},
		{"read-" + string(Stale), 3, 256},
		{leaderKilled, 3, 64},
		{"write", 5, 256},
		{leaderKilled, 5, 64},
	}, casesOfTool()...)
}

func (c Case) use() Use {
	switch c.Op {
	case "read-" + string(Stale):
		return Use{Reads: Stale}
	case "read-" + string(Linearizable):
		return Use{Reads: Linearizable}
	}
	return Use{Failover: c.Op == leaderKilled}
}

// keys and valueSize match keyval's earliest measurements.
const (
	keys      = 10_000
	valueSize = 128
)

func (c Case) work(d time.Duration) load.Work {
	w := load.Work{Duration: d, Keys: keys, ValueSize: valueSize, Prefix: "bench-"}
	if c.use().Reads != "" {
		w.ReadRatio = 1
	}
	return w
}

// A Measurement is the result of one case in one turn of a peer.
type Measurement struct {
	Peer string
	Case
	load.Result
	CPU    time.Duration // server CPU time per operation
	AtOnce int           // writes that were visible to the first read at a follower
}

// measure runs c on a cluster for d, after a warm-up of d/4.
func (c Case) measure(ctx context.Context, on Cluster, d time.Duration) (m Measurement, err error) {
	if c.isShown() {
		return c.measureShown(ctx, on, d)
	}
	conns, err := on.Connect(c.Clients, c.use())
	if err != nil {
		return m, err
	}
	defer func() {
		for _, conn := range conns {
			err = errors.Join(err, conn.Close())
		}
	}()
	if _, err := load.Run(ctx, conns, c.work(d/4), nil); err != nil {
		return m, err
	}
	var killed chan error
	if c.Op == leaderKilled {
		killed = make(chan error, 1)
		d *= 2
		time.AfterFunc(d/4, func() { killed <- on.KillLeader(ctx) })
	}
	before := on.CPU()
	m.Result, err = load.Run(ctx, conns, c.work(d), nil)
	m.Case, m.CPU = c, on.CPU()-before
	if killed != nil {
		return m, errors.Join(err, <-killed, ctx.Err())
	}
	done := m.Reads.Count + m.Writes.Count
	if err == nil && done == 0 {
		err = fmt.Errorf("no request succeeded: %v", m.Failures)
	}
	m.CPU /= time.Duration(max(done, 1))
	return m, errors.Join(err, ctx.Err())
}

// metrics formats the results like a Go benchmark, for benchstat.
func (m Measurement) metrics() string {
	if m.Op == leaderKilled {
		return fmt.Sprintf("%.0f ms-without-writes", float64(m.Silence.Milliseconds()))
	}
	if m.isShown() {
		return fmt.Sprintf("%.0f p50-µs\t%.0f p90-µs\t%.0f %%-at-once", us(m.Reads.P50), us(m.Reads.P90), m.atOnce())
	}
	l, op := m.Writes, "writes/s"
	if m.Reads.Count > 0 {
		l, op = m.Reads, "reads/s"
	}
	return fmt.Sprintf("%.0f %s\t%.0f p50-µs\t%.0f p90-µs\t%.0f p99-µs\t%.0f CPU-µs/op\t%d failures", l.PerSecond, op, us(l.P50), us(l.P90), us(l.P99), us(m.CPU), m.Failed())
}

// atOnce returns the percentage of writes that were visible to the first read.
func (m Measurement) atOnce() float64 {
	return 100 * float64(m.AtOnce) / float64(max(m.Reads.Count, 1))
}

func us(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
