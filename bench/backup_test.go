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

	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/apps/keyval/load"
	"github.com/forkbikash/keyval/client"
)

// BenchmarkBackup measures 1,000 writes per second to three nodes with 100,000 and with a million keys,
// both alone and while the leader takes backups continuously. Then it restores the last backup.
// memory-MB is the leader's peak memory so far.
func BenchmarkBackup(b *testing.B) {
	program := build(b)
	sizes := []int{100_000, 1_000_000}
	if testing.Short() {
		sizes = sizes[:1]
	}
	for _, keys := range sizes {
		if err := measureBackups(b, program, keys); err != nil {
			b.Fatal(err)
		}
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

func measureBackups(b *testing.B, program string, keys int) (err error) {
	b.Helper()
	c, err := startBackedUp(b.Context(), program, b.TempDir(), keys)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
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
	took, err = timed(func() error { return c.keyval(b.Context(), "restore", c.file) })
	if err != nil {
		return err
	}
	b.Run(fmt.Sprintf("during=restore/keys=%d", keys), func(b *testing.B) {
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(took.Seconds(), "s")
	})
	return nil
}

func startBackedUp(ctx context.Context, program, dir string, keys int) (*backedUp, error) {
	started, err := fleet.StartCluster(ctx, fleet.Options{
		Program: program, Nodes: usual.nodes, Dir: dir, Flags: []string{"-log-store=" + usual.store, "-log-level=warn"},
	})
	if err != nil {
		return nil, err
	}
	c := &backedUp{Cluster: started, program: program, dir: dir}
	c.work = load.Work{Duration: 15 * time.Second, Rate: 1000, Keys: keys, ValueSize: usual.value, Prefix: "bench-"}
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
		c.conns = h.Connect(usual.clients)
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
		b.ReportMetric(float64(c.Memory(c.leader))/1e6, "memory-MB")
		if took > 0 {
			b.ReportMetric(took.Seconds(), "s")
		}
	})
}
