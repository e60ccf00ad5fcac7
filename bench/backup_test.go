//go:build long

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/lab/load"
	"github.com/forkbikash/keyval/client"
)

// BenchmarkBackup measures 1,000 writes per second to three nodes with a million keys, or 10,000
// with -short, both alone and while the leader takes backups continuously. Then it restores the last
// backup.
func BenchmarkBackup(b *testing.B) {
	program := filepath.Join(b.TempDir(), "keyval")
	if err := fleet.Build(program, "", "github.com/forkbikash/keyval/apps/keyval"); err != nil {
		b.Fatal(err)
	}
	work := load.Work{Duration: 15 * time.Second, Rate: 1000, Keys: 1_000_000, ValueSize: 128, Prefix: "bench-"}
	if testing.Short() {
		work.Duration, work.Keys = time.Second, 10_000
	}
	if err := measureBackups(b, program, work); err != nil {
		b.Fatal(err)
	}
}

// backedUp is a cluster that is being backed up.
type backedUp struct {
	*fleet.Cluster
	program, dir, file string
	leader             int
	conns              []load.Conn
	work               load.Work
}

func measureBackups(b *testing.B, program string, work load.Work) (err error) {
	b.Helper()
	c, err := startBackedUp(b.Context(), program, b.TempDir(), work)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	// Warm up. The tail latency is high right after the fill, which would hide the cost of a backup.
	if _, err := load.Run(b.Context(), c.conns, c.work, nil); err != nil {
		return err
	}
	quiet, err := load.Run(b.Context(), c.conns, c.work, nil)
	if err != nil {
		return err
	}
	c.report(b, "nothing", quiet, 0)
	busy, took, err := c.backUp(b.Context())
	if err != nil {
		return err
	}
	c.report(b, "backup", busy, took)
	took, err = timed(func() error { return c.keyval(b.Context(), "restore", "-no-save", c.file) })
	if err != nil {
		return err
	}
	b.Run(fmt.Sprintf("during=restore/keys=%d", work.Keys), func(b *testing.B) {
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(took.Seconds(), "s")
	})
	return nil
}

func startBackedUp(ctx context.Context, program, dir string, work load.Work) (*backedUp, error) {
	started, err := fleet.StartCluster(ctx, fleet.Options{
		Program: program, Nodes: 3, Dir: dir, Flags: []string{"-log-store=wal", "-log-level=warn"},
	})
	if err != nil {
		return nil, err
	}
	c := &backedUp{Cluster: started, program: program, dir: dir, work: work}
	if err := c.fill(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *backedUp) fill(ctx context.Context) (err error) {
	if c.leader, err = c.Leader(ctx); err != nil {
		return err
	}
	one, err := client.New(c.Endpoints(), client.Options{Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer one.Close()
	together := make([]load.Conn, 2000)
	for i := range together {
		together[i] = load.Client(one)
	}
	if err := load.Fill(ctx, together, c.work, nil); err != nil {
		return err
	}
	h, err := load.NewHTTP(c.Endpoints(), load.HTTPOptions{})
	if err == nil {
		c.conns = h.Connect(64)
	}
	return err
}

// backUp takes backups for as long as the writes continue, and returns how long one took.
func (c *backedUp) backUp(ctx context.Context) (r load.Result, took time.Duration, err error) {
	until, stop := context.WithCancel(ctx)
	defer stop()
	done := make(chan error, 1)
	made := 0
	go func() {
		var err error
		for err == nil && until.Err() == nil {
			var one time.Duration
			c.file = filepath.Join(c.dir, fmt.Sprint(made, ".backup"))
			one, err = timed(func() error { return c.keyval(ctx, "backup", c.file) })
			took += one
			made++
		}
		done <- err
	}()
	r, err = load.Run(ctx, c.conns, c.work, nil)
	stop()
	err = errors.Join(err, <-done)
	return r, took / time.Duration(max(made, 1)), err
}

// timed returns how long do takes.
func timed(do func() error) (time.Duration, error) {
	began := time.Now()
	err := do()
	return time.Since(began), err
}

// keyval runs a command at the leader.
func (c *backedUp) keyval(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, c.program, args...)
	cmd.Env = append(os.Environ(), "KEYVAL_ENDPOINTS="+c.Endpoints()[c.leader])
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("keyval %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

func (c *backedUp) report(b *testing.B, during string, r load.Result, took time.Duration) {
	b.Run(fmt.Sprintf("during=%s/keys=%d", during, c.work.Keys), func(b *testing.B) {
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(microseconds(r.Writes.P50), "p50-µs")
		b.ReportMetric(microseconds(r.Writes.P99), "p99-µs")
		b.ReportMetric(float64(r.Failed()), "failures")
		if took > 0 {
			b.ReportMetric(took.Seconds(), "s")
		}
	})
}
