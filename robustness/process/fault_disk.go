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
)

// damage changes a file of a node that is down. The node may come back as if nothing
// was, end when it notices, or not start; it may never lie. Then it gets a new disk.
func (s *storm) damage(ctx context.Context, n *node) {
	if !s.c.disks.TryLock() {
		return
	}
	defer s.c.disks.Unlock()
	from := s.c.now()
	s.c.must(stop(syscall.SIGTERM, n)) // after a kill, the guard may be behind by 100 ms
	what, err := s.spoil(n.data())
	s.c.must(err)
	s.c.must(n.launch(false))
	note := what + ": it serves"
	if err := s.c.awaitVoter(ctx, n); errors.Is(err, errEnded) {
		note = what + ": " + n.lastWords()
	}
	wait(ctx, s.between(0, 3*time.Second))
	s.c.must(stop(syscall.SIGKILL, n))
	s.c.renew(n)
	s.c.record("damage", n.id, from, note)
}

// spoil flips a bit of a file, overwrites a part of it, or cuts it short, and says
// which.
func (s *storm) spoil(dir string) (string, error) {
	var files []string
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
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
	path := files[s.rand.IntN(len(files))]
	b, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	at := s.rand.IntN(max(1, len(bytes.TrimRight(b, "\x00")))) // what is set aside for later is zeroes
	name, _ := filepath.Rel(dir, path)
	what := fmt.Sprintf("%s, byte %d ", name, at)
	switch s.rand.IntN(3) {
	case 0:
		b[at] ^= 1 << s.rand.IntN(8)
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

// migrate moves a node's log to another store while the others go on. Now and then
// that is cut short, and the node goes on with the log that it had.
func (s *storm) migrate(_ context.Context, n *node) {
	from := s.c.now()
	s.c.must(stop(syscall.SIGTERM, n))
	stores := []string{"bolt", "wal", "pebble"}
	if s.c.opts.Store == SQLite {
		stores = append(stores, SQLite)
	}
	to := stores[s.rand.IntN(len(stores))]
	limit := patience
	if s.rand.IntN(3) == 0 {
		limit = s.between(time.Millisecond, 300*time.Millisecond)
	}
	moving, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	out, err := exec.CommandContext(moving, s.c.opts.Binary, "log", "migrate", "-prune", "-to", to, n.data()).CombinedOutput()
	note := "to " + to
	if moving.Err() != nil && limit < patience {
		note += ", cut short"
	} else if err != nil {
		s.c.fail("%s does not migrate to %s: %v: %s", n.id, to, err, out)
	}
	s.c.must(n.start())
	s.c.record("migrate", n.id, from, note)
}

// failSync has the kernel refuse to sync for a node. It must end: what it wrote may be
// lost, whatever the next sync says.
func (s *storm) failSync(ctx context.Context, n *node) {
	from := s.c.now()
	gone := n.expectEnd()
	trace := s.traceSyncs(ctx, n, 10*time.Second, "error=EIO")
	for call := range strings.Lines(trace) {
		if !strings.Contains(call, "/log/") || !strings.Contains(call, "(INJECTED)") {
			continue // a snapshot that fails is given up
		}
		select {
		case <-gone:
		case <-time.After(patience):
			s.c.fail("%s goes on after %s", n.id, call)
		}
		break
	}
	s.c.must(stop(syscall.SIGKILL, n))
	note := "it ended: " + n.lastWords()
	if n.code < 0 { // by the signal
		note = "it had nothing to sync" // as when it is cut off from the others
	}
	s.c.must(n.start())
	s.c.record("failed sync", n.id, from, note)
}

// slowSyncs has a node's disk take its time.
func (s *storm) slowSyncs(ctx context.Context, n *node) {
	from := s.c.now()
	delay := s.between(5*time.Millisecond, 500*time.Millisecond)
	s.traceSyncs(ctx, n, s.between(time.Second, 5*time.Second), fmt.Sprintf("delay_enter=%d", delay.Microseconds()))
	s.c.record("slow syncs", n.id, from, "by "+delay.Round(time.Millisecond).String())
}

// traceSyncs has the kernel do something to each sync of the node, until a time is over
// or the node ends. It returns what strace says of them.
func (s *storm) traceSyncs(ctx context.Context, n *node, most time.Duration, inject string) string {
	tracing, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	file := filepath.Join(n.home, "syncs.trace")
	trace := exec.CommandContext(tracing, "strace", "-f", "-y", "-qq", "-o", file, "-p", strconv.Itoa(n.pid()),
		"-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:"+inject)
	trace.Cancel = func() error { return trace.Process.Signal(syscall.SIGTERM) } // it lets go of the process first
	trace.WaitDelay = 10 * time.Second
	if out, err := trace.CombinedOutput(); err != nil && tracing.Err() == nil { // else it was told to end
		s.c.fail("strace of %s: %v: %s", n.id, err, out)
	}
	calls, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return "" // it had no time to begin
	}
	s.c.must(errors.Join(err, os.Remove(file)))
	return string(calls)
}

// hasStrace says why syncs cannot be made to fail.
func hasStrace() error {
	if _, err := exec.LookPath("strace"); err != nil {
		return err
	}
	if out, err := exec.Command("strace", "-o", os.DevNull, "true").CombinedOutput(); err != nil {
		return fmt.Errorf("strace: %w: %s", err, out)
	}
	return nil
}

// cutPower takes the power from one node.
func (s *storm) cutPower(ctx context.Context, n *node) {
	s.powerless(ctx, "power cut", n)
}

// cutAllPower takes it from all at once: what was acknowledged must be on their disks.
func (s *storm) cutAllPower(ctx context.Context) {
	for _, n := range s.c.nodes {
		if !n.busy.TryLock() {
			return
		}
		defer n.busy.Unlock()
	}
	s.powerless(ctx, "power cut for all", s.c.nodes...)
}

func (s *storm) powerless(ctx context.Context, name string, nodes ...*node) {
	from := s.c.now()
	for _, n := range nodes {
		n.expectEnd()
		s.c.must(n.disk.cutPower())
	}
	s.c.must(stop(syscall.SIGKILL, nodes...))
	wait(ctx, s.between(0, 2*time.Second))
	for _, n := range nodes {
		s.c.must(n.disk.unmount())
		s.c.must(n.disk.mount())
		s.c.must(n.start())
	}
	s.c.record(name, names(nodes), from, "")
}

// fillDisk leaves a node no space. It may end or bear it, and goes on once there is
// some again.
func (s *storm) fillDisk(_ context.Context, n *node) {
	from := s.c.now()
	gone := n.expectEnd()
	empty, err := n.disk.fill()
	if err != nil {
		s.c.must(err)
		return
	}
	note := "it bore it"
	select {
	case <-gone:
		note = "it ended: " + n.lastWords()
	case <-time.After(s.between(time.Second, 5*time.Second)):
		s.c.must(stop(syscall.SIGKILL, n))
	}
	s.c.must(empty())
	s.c.must(n.start())
	s.c.record("full disk", n.id, from, note)
}
