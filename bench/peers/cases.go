package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/load"
)

// nodes is the size of the clusters.
const nodes = 3

// A Case is a workload that all peers run.
type Case struct {
	Op      string
	Clients int
}

func (c Case) String() string {
	return fmt.Sprintf("op=%s/nodes=%d/clients=%d", c.Op, nodes, c.Clients)
}

// The operations that are not measured with etcd's tool.
const (
	write        = "write"
	read         = "read-linearizable"
	leaderKilled = "leader-killed"
)

// cases returns the cases in the order in which they run. Those that harm the cluster come
// last.
func cases() []Case {
	return append([]Case{
		{write, 1},
		{write, 64},
		{write, 256},
		{write, 1000},
		{read, 64},
		{read, 256},
		{leaderKilled, 64},
	}, casesOfTool()...)
}

const (
	keys      = 10_000
	valueSize = 128
)

func (c Case) work(d time.Duration) load.Work {
	w := load.Work{Duration: d, Keys: keys, ValueSize: valueSize, Prefix: "bench-"}
	if c.Op == read {
		w.ReadRatio = 1
	}
	return w
}

// A Measurement is the result of one case in one turn of a peer.
type Measurement struct {
	Case
	load.Result
	CPU time.Duration // server CPU time per operation
}

// measure runs c on a cluster for d, after a warm-up of d/4.
func (c Case) measure(ctx context.Context, on Cluster, d time.Duration) (m Measurement, err error) {
	conns, err := on.Connect(c.Clients, Use{Failover: c.Op == leaderKilled})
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
		// Requests that were lost with the leader may end only by timing out.
		d = time.Second + opTimeout + 2*time.Second
		time.AfterFunc(time.Second, func() { killed <- on.KillLeader(ctx) })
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
	l, op := m.Writes, "writes/s"
	if m.Reads.Count > 0 {
		l, op = m.Reads, "reads/s"
	}
	return fmt.Sprintf("%.0f %s\t%.0f p50-µs\t%.0f p90-µs\t%.0f p99-µs\t%.0f CPU-µs/op\t%d failures", l.PerSecond, op, us(l.P50), us(l.P90), us(l.P99), us(m.CPU), m.Failed())
}

func us(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
