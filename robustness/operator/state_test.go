//go:build linux && long

package operator

// This file has the procedures that copy or replace a cluster's state.

import (
	"bytes"
	"math"
	"os"
	"slices"
	"strings"
)

// configure gives the cluster a setting, a quota and a lease that no other state has. None of them
// hinders the clients.
func (c *cluster) configure() {
	c.names++
	setting := pick(c.rand, "max_sessions", "max_operations", "max_requests_per_second", "remove_silent_after_seconds")
	c.succeed("keyval settings %s=%d", setting, 5000+c.names)
	c.succeed("keyval quota set -keys 10 team%d/", c.names)
	kv := c.connect()
	defer kv.Close()
	c.await("a lease", func() error {
		lease, err := kv.GrantLease(c.t.Context(), longLease)
		if err == nil {
			lease.Detach()
		}
		return err
	})
}

func (c *cluster) backUp() *file {
	path, floor := c.newPath("backup"), c.acknowledged()
	c.succeed("keyval backup %s", path)
	return c.backedUp(path, floor)
}

// anyBackup returns one of the cluster's backups, which may be from before a restore or a recovery.
func (c *cluster) anyBackup() *file {
	own := slices.DeleteFunc(slices.Clone(c.files), func(f *file) bool { return f.of != c || !strings.HasSuffix(f.path, ".backup") })
	if len(own) == 0 {
		return c.backUp()
	}
	return pick(c.rand, own...)
}

// undo is a command that was printed to return to a saved state.
type undo struct {
	line  string
	saved *file
	surroundings
}

// restoredAt finds the revision at which a restore or an import replaced the state.
const restoredAt = `(?m)^(?:restored|imported) .* at revision (\d+)`

// replace runs a command that replaces the cluster's state with keys, and has -save %s among its
// flags. If kill is true, the first attempt is killed. The writes between the safety copy and the
// replacement are lost, as documented.
func (c *cluster) replace(keys []string, kill bool, format string) undo {
	u, floor := undo{surroundings: c.surroundings()}, c.acknowledged()
	var saved string
	try := func(run func(string, ...any) result) (result, bool) {
		path := c.newPath("backup")
		r := run(format, path)
		// Only the first copy that was announced is sure to precede the replacement.
		if line := advice("restore", r.output); u.line == "" && strings.HasSuffix(line, path) {
			u.line, saved = line, path
		}
		return r, r.code == 0
	}
	if kill {
		try(c.interrupt)
	}
	r := c.retry("success", func() (result, bool) { return try(c.run) })
	if u.line == "" {
		c.fail("want a command that returns to the saved state, but %v", r)
	}
	u.saved = c.backedUp(saved, floor)
	c.replaced(keys, c.revision(restoredAt, r))
	c.undos = append(c.undos, u)
	return u
}

func (c *cluster) restore(f *file, kill bool) undo {
	return c.replace(f.keys, kill, "keyval restore -save %s "+f.path)
}

// undo runs the printed command, which discards all later writes.
func (c *cluster) undo(u undo) {
	c.replaced(u.saved.keys, c.revision(restoredAt, c.succeed("%s", u.line)))
}

func restoreOwn(c *cluster) { c.restore(c.anyBackup(), false) }

func restoreDamaged(c *cluster) {
	content := bytes.Clone(c.anyBackup().content)
	at := int(c.rand.Float64() * float64(len(content)))
	if c.rand.IntN(2) == 0 {
		content = content[:at]
	} else {
		content[at] ^= 0xff
	}
	path := c.newPath("damaged")
	c.must(os.WriteFile(path, content, 0o600))
	c.refuse("nothing was changed", "keyval restore %s", pick(c.rand, path, path, c.nodes[0].log))
}

func restoreInterrupted(c *cluster) { c.restore(c.anyBackup(), true) }

func undoEarlier(c *cluster) {
	if len(c.undos) == 0 {
		restoreOwn(c)
	}
	c.undo(pick(c.rand, c.undos...))
}

// lose destroys all disks, which loses the writes since the last copy, and starts an empty cluster.
// The clients stay paused until the procedure has rebuilt it from f.
func (c *cluster) lose(f *file) {
	c.pause()
	c.wipe(c.nodes...)
	c.discard(0, math.MaxUint64)
	c.past, c.undos = slices.Clone(f.past), nil
	c.bringUp(c.nodes...)
}

func rebuildFromBackup(c *cluster) {
	f := c.anyBackup()
	c.lose(f)
	c.replaced(f.keys, c.revision(restoredAt, c.succeed("keyval restore %s", f.path)))
}
