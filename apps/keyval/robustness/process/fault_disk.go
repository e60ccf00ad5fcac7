//go:build linux

package process

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/core/tick"
)

// damage corrupts a file of a stopped node. The node may then run normally, exit when it
// notices, or refuse to start, but it must never return wrong data. Afterwards it gets an
// empty data directory.
func (inj *injector) damage(ctx context.Context, n *node) {
	if !inj.c.disks.TryLock() {
		return
	}
	defer inj.c.disks.Unlock()
	from := inj.c.now()
	inj.c.must(stop(syscall.SIGTERM, n)) // after a kill, the guard may be behind by 100 ms
	what, err := inj.corrupt(n.Dir)
	inj.c.must(err)
	inj.c.must(n.launch(false))
	note := what + ": it serves"
	if err := inj.c.awaitVoter(ctx, n); errors.Is(err, errEnded) {
		note = what + ": " + n.Current().LastWords()
	}
	tick.Sleep(ctx, inj.between(0, 3*time.Second))
	inj.c.must(stop(syscall.SIGKILL, n))
	inj.c.renew(n)
	inj.c.record("damage", n.ID, from, note)
}

// corrupt flips a bit in a file, zeroes part of it or truncates it, and returns a
// description of the change.
func (inj *injector) corrupt(dir string) (string, error) {
	var files []string
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || filepath.Base(filepath.Dir(path)) == "timeline" { // it holds no data
			return err
		}
		info, err := e.Info()
		if err == nil && info.Size() > 0 {
			files = append(files, path)
		}
		return err
	})
	if err != nil || len(files) == 0 {
		return "", errors.Join(err, fmt.Errorf("%s has %d files to damage", dir, len(files)))
	}
	path := files[inj.rand.IntN(len(files))]
	b, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	at := inj.rand.IntN(max(1, len(bytes.TrimRight(b, "\x00")))) // skip preallocated zeroes
	name, _ := filepath.Rel(dir, path)
	what := fmt.Sprintf("%s, byte %d ", name, at)
	switch inj.rand.IntN(3) {
	case 0:
		b[at] ^= 1 << inj.rand.IntN(8)
		what += "flipped"
	case 1:
		clear(b[at:min(len(b), at+4096)])
		what += "and what follows zeroed"
	default:
		b = b[:at]
		what += "and what follows cut off"
	}
	return what, os.WriteFile(path, b, 0o600)
}

// migrate moves a node's log to another store while the other nodes keep running.
// Sometimes the migration is interrupted, and the node continues with its old log.
func (inj *injector) migrate(_ context.Context, n *node) {
	from := inj.c.now()
	inj.c.must(stop(syscall.SIGTERM, n))
	stores := []string{"bolt", "wal", "pebble"}
	if inj.c.opts.Store == SQLite {
		stores = append(stores, SQLite)
	}
	to := stores[inj.rand.IntN(len(stores))]
	limit := nodeTimeout
	if inj.rand.IntN(3) == 0 {
		limit = inj.between(time.Millisecond, 300*time.Millisecond)
	}
	moving, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	out, err := exec.CommandContext(moving, inj.c.opts.Binary, "log", "migrate", "-prune", "-to", to, n.Dir).CombinedOutput()
	note := "to " + to
	if moving.Err() != nil && limit < nodeTimeout {
		note += ", cut short"
	} else if err != nil {
		inj.c.fail("%s failed to migrate to %s: %v: %s", n.ID, to, err, out)
	}
	inj.c.must(n.start())
	inj.c.record("migrate", n.ID, from, note)
}

// failSync makes a node's syncs fail. The node must exit, because its writes may be lost
// even if the next sync succeeds.
func (inj *injector) failSync(ctx context.Context, n *node) {
	from := inj.c.now()
	gone := n.expectEnd()
	trace := inj.traceSyncs(ctx, n, 10*time.Second, "error=EIO")
	for call := range strings.Lines(trace) {
		if !strings.Contains(call, "/log/") || !strings.Contains(call, "(INJECTED)") {
			continue // a failed snapshot is simply abandoned
		}
		select {
		case <-gone:
		case <-time.After(nodeTimeout):
			inj.c.fail("%s kept running after %s", n.ID, call)
		}
		break
	}
	inj.c.must(stop(syscall.SIGKILL, n))
	note := "it ended: " + n.Current().LastWords()
	if n.code() < 0 { // killed by the signal
		note = "it had nothing to sync" // as when it is cut off from the others
	}
	inj.c.must(n.start())
	inj.c.record("failed sync", n.ID, from, note)
}

// slowSyncs delays a node's syncs.
func (inj *injector) slowSyncs(ctx context.Context, n *node) {
	from := inj.c.now()
	delay := inj.between(5*time.Millisecond, 500*time.Millisecond)
	inj.traceSyncs(ctx, n, inj.between(time.Second, 5*time.Second), fmt.Sprintf("delay_enter=%d", delay.Microseconds()))
	inj.c.record("slow syncs", n.ID, from, "by "+delay.Round(time.Millisecond).String())
}

// traceSyncs uses strace to inject a fault into each of the node's syncs, until the
// timeout expires or the node exits. It returns the trace.
func (inj *injector) traceSyncs(ctx context.Context, n *node, timeout time.Duration, inject string) string {
	tracing, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	file := filepath.Join(n.home, "syncs.trace")
	trace := exec.CommandContext(tracing, "strace", "-f", "-y", "-qq", "-o", file, "-p", strconv.Itoa(n.Current().PID()),
		"-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:"+inject)
	trace.Cancel = func() error { return trace.Process.Signal(syscall.SIGTERM) } // strace detaches first
	trace.WaitDelay = 10 * time.Second
	if out, err := trace.CombinedOutput(); err != nil && tracing.Err() == nil { // otherwise we stopped it
		inj.c.fail("strace of %s: %v: %s", n.ID, err, out)
	}
	calls, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return "" // strace had no time to start
	}
	inj.c.must(errors.Join(err, os.Remove(file)))
	return string(calls)
}

// hasStrace returns an error if strace is not available to inject faults.
func hasStrace() error {
	if _, err := exec.LookPath("strace"); err != nil {
		return err
	}
	if out, err := exec.Command("strace", "-o", os.DevNull, "true").CombinedOutput(); err != nil {
		return fmt.Errorf("strace: %w: %s", err, out)
	}
	return nil
}

// cutPower cuts the power to one node.
func (inj *injector) cutPower(ctx context.Context, n *node) {
	inj.powerCycle(ctx, "power cut", n)
}

// cutAllPower cuts the power to all nodes at once. Acknowledged writes must be on their
// disks.
func (inj *injector) cutAllPower(ctx context.Context) {
	for _, n := range inj.c.nodes {
		if !n.busy.TryLock() {
			return
		}
		defer n.busy.Unlock()
	}
	inj.powerCycle(ctx, "power cut for all", inj.c.nodes...)
}

func (inj *injector) powerCycle(ctx context.Context, name string, nodes ...*node) {
	from := inj.c.now()
	for _, n := range nodes {
		inj.c.must(n.cutPower())
	}
	inj.c.must(stop(syscall.SIGKILL, nodes...))
	tick.Sleep(ctx, inj.between(0, 2*time.Second))
	for _, n := range nodes {
		inj.c.must(n.disk.unmount())
		inj.c.must(n.disk.mount())
		inj.c.must(n.start())
	}
	inj.c.record(name, names(nodes), from, "")
}

// fillDisk fills a node's disk. The node may exit or keep running, and must recover once
// space is available again.
func (inj *injector) fillDisk(_ context.Context, n *node) {
	from := inj.c.now()
	gone := n.expectEnd()
	empty, err := n.disk.fill()
	if err != nil {
		inj.c.must(err)
		return
	}
	note := "it bore it"
	select {
	case <-gone:
		note = "it ended: " + n.Current().LastWords()
	case <-time.After(inj.between(time.Second, 5*time.Second)):
		inj.c.must(stop(syscall.SIGKILL, n))
	}
	inj.c.must(empty())
	inj.c.must(n.start())
	inj.c.record("full disk", n.ID, from, note)
}
