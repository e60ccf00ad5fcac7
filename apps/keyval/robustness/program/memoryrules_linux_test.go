//go:build long

package program_test

import (
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// The defaults test the fixed part of each rule, with the value size that wastes the most memory. make
// memory-rules tests the factors.
var (
	memoryQuota = flag.Uint64("memory.quota", 8, "the quota in TestMemoryRules, in MiB")
	memoryValue = flag.Int("memory.value", 33_000, "the size of the values in TestMemoryRules, in bytes")
)

// streamingMemory is what docs/backups.md allows a command that streams a backup, in addition to
// memoryPerChange for each change in its history.
const streamingMemory, memoryPerChange = 96 << 20, 150

// A cluster that is full of random values stays within each rule of docs/production.md. A container needs
// privileges, so each process gets the limit that it would derive from one, and fails the test if its
// resident memory ever exceeds the container's.
func TestMemoryRules(t *testing.T) {
	harness.SkipInCI(t)
	if harness.Race {
		t.Skip("the race detector multiplies the memory of each copy of a value")
	}
	t.Parallel()
	quota := *memoryQuota << 20
	c := &fullCluster{
		cluster: newCluster(t, "wal", fmt.Sprint("-initial-quota=", quota)), quota: quota, limit: memoryForOperation(quota),
		keys: int(quota) / (*memoryValue + 84), // with the key, its revisions and the overhead
	}
	for i := range 3 {
		n := c.node()
		if n.env = memoryLimit(c.limit); i == 0 {
			n.start()
		} else {
			n.start("-join", c.nodes[0].HTTP)
		}
	}
	c.members(c.nodes...)
	c.churn(1)
	backup := c.command("backup", "-timeout="+patience.String(), "during-writes")
	c.write(1)
	if backup.Code(t) != 0 {
		t.Fatal(backup.Ended())
	}
	c.checkNodes("overwrite during a backup")
	c.install(10)
	c.checkNodes("install with a tenth changed")
	c.checkCommand("backup", c.command("backup", "-timeout="+patience.String(), "full"), streamingMemory)
	if export := c.command("export", "-timeout="+patience.String(), "-file=keys.jsonl"); export.Code(t) != 0 {
		t.Fatal(export.Ended())
	}
	c.checkNodes("export")

	c.limit = memoryForRestore(quota)
	kill9(c.nodes...)
	for _, n := range c.nodes {
		n.env = memoryLimit(c.limit)
	}
	c.startAll(c.nodes...)
	c.install(1)
	c.checkNodes("install with all changed")
	c.checkCommands()
	c.checkCommand("restore", c.command("restore", "-no-save", "-timeout="+patience.String(), "full"), streamingMemory)
	c.checkNodes("restore with all changed")
}

// The two rules of docs/production.md.
func memoryForOperation(quota uint64) uint64 { return 2*quota + 384<<20 }
func memoryForRestore(quota uint64) uint64   { return 5*quota + 512<<20 }

// memoryLimit returns the environment that stands for a container's limit: see Budget in
// apps/keyval/internal/base/sizing.
func memoryLimit(bytes uint64) []string { return []string{fmt.Sprint("GOMEMLIMIT=", bytes/10*9)} }

// A fullCluster has as many keys as its quota allows.
type fullCluster struct {
	*cluster
	keys         int
	quota, limit uint64
}

// write gives every nth key a new random value, in scattered order.
func (c *fullCluster) write(nth int) {
	c.t.Helper()
	const writers, prime = 4, 1_000_003
	kv, errs := c.client(), make([]error, writers)
	keys, batch := c.keys/nth, max(1, min(100, 1<<20 / *memoryValue))
	var writing sync.WaitGroup
	for w := range writers {
		writing.Go(func() {
			for from := w * batch; from < keys && errs[w] == nil; from += writers * batch {
				txn := kv.Txn()
				for i := from; i < min(from+batch, keys); i++ {
					value := make([]byte, *memoryValue)
					_, _ = rand.Read(value) // never fails
					txn.Then(client.OpPut(fmt.Sprintf("k%09d", i*prime%keys*nth), value))
				}
				_, errs[w] = txn.Commit(c.t.Context())
			}
		})
	}
	writing.Wait()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

// churn repeats write until it has replaced the history and the journal, which the quota does not count.
func (c *fullCluster) churn(nth int) {
	c.t.Helper()
	for written := uint64(0); written < 100<<20; written += c.quota / uint64(nth) {
		c.write(nth)
	}
}

// cutLogs makes the running nodes replace their logs with a snapshot.
func (c *fullCluster) cutLogs() {
	c.t.Helper()
	if _, err := c.client().Purge(c.t.Context(), client.Prefix("unused/")); err != nil {
		c.t.Fatal(err)
	}
	c.awaitSettled()
}

// awaitSettled waits until the running nodes have applied the log, and have finished any purge.
func (c *fullCluster) awaitSettled() {
	c.t.Helper()
	if _, _, err := c.client().Count(c.t.Context(), client.Prefix(""), client.Linearizable()); err != nil {
		c.t.Fatal(err)
	}
	var index uint64
	for _, n := range c.running() {
		index = max(index, n.mustStatus().AppliedIndex)
	}
	await(c.t, "the nodes to settle", func() error {
		return c.eachRunning(func(n *node) error {
			s, err := n.status()
			if err == nil && (s.AppliedIndex < index || s.PurgePending) {
				err = fmt.Errorf("%s has applied %d of %d entries; purge pending: %t", n.ID, s.AppliedIndex, index, s.PurgePending)
			}
			return err
		})
	})
}

// install makes a follower with a full state install a snapshot in which every nth key has changed.
func (c *fullCluster) install(nth int) {
	c.t.Helper()
	c.cutLogs()
	away := c.follower()
	kill9(away)
	c.churn(nth)
	c.cutLogs()
	returned := time.Now().Truncate(time.Millisecond)
	away.start()
	await(c.t, away.ID+" to install a snapshot", func() error {
		var all api.Timeline
		err := away.getJSON("/timeline", &all)
		if err == nil && !slices.ContainsFunc(all.Events, func(e api.TimelineEvent) bool {
			return e.Kind == api.KindSnapshotInstalled && e.Node == away.ID && !e.At.Before(returned)
		}) {
			err = errors.New("it has not")
		}
		return err
	})
}

// checkCommands checks the commands that read a backup or replay an archive.
func (c *fullCluster) checkCommands() {
	c.t.Helper()
	archive := filepath.Join(c.dir, "archive")
	archiver := c.command("archive", "run", "-interval=100ms", archive)
	await(c.t, "a base", func() error {
		if strings.Contains(archiver.Stderr.String(), "stored a base") {
			return nil
		}
		return errors.Join(archiver.Ended(), errors.New("there is none"))
	})
	archiver.Signal(c.t, syscall.SIGTERM)
	archiver.Code(c.t)
	changes := 64 << 20 / (*memoryValue + 64) // the default of history_bytes
	c.checkCommand("restore -dry-run", c.command("restore", "-dry-run", "-timeout="+patience.String(), "full"), uint64(streamingMemory+changes*memoryPerChange))
	limit := 2*c.quota + 256<<20 // see docs/archive.md
	for _, line := range []string{"restore -dry-run -archive", "archive verify"} {
		c.checkCommand(line, c.commandWith(memoryLimit(limit), append(strings.Fields(line), archive, "-timeout="+patience.String())...), limit)
	}
}

// checkCommand waits for a command, which must succeed within a limit. The peak that the kernel reports
// after its exit would include the memory of this process.
func (c *fullCluster) checkCommand(name string, p *process, limit uint64) {
	c.t.Helper()
	var peak uint64
	for ; p.Running(); time.Sleep(pollInterval / 4) {
		peak = max(peak, p.peakMemory())
	}
	if p.Code(c.t) != 0 {
		c.t.Fatalf("keyval %s: %v", name, p.Ended())
	}
	c.checkPeak("keyval "+name, peak, limit)
}

func (c *fullCluster) checkNodes(step string) {
	c.t.Helper()
	c.awaitSettled()
	for _, n := range c.nodes {
		peak := n.peakMemory()
		if used := n.mustStatus().Usage.StateBytes; used < c.quota/100*95 || peak < used {
			c.t.Fatalf("%s: %s uses %d of a quota of %d bytes and %d of memory, want a full node", step, n.ID, used, c.quota, peak)
		}
		c.checkPeak(step+", "+n.ID, peak, c.limit)
	}
}

func (c *fullCluster) checkPeak(what string, peak, limit uint64) {
	c.t.Helper()
	report := c.t.Logf
	if peak > limit {
		report = c.t.Errorf
	}
	report("%s: %d of %d MiB, %.2f times the quota", what, peak>>20, limit>>20, float64(peak)/float64(c.quota))
}

// peakMemory returns the most resident memory that the process has had, or 0 once it has exited.
func (p *process) peakMemory() uint64 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Cmd.Process.Pid))
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	var kib uint64
	_, _ = fmt.Sscan(line, &kib)
	return kib << 10
}
