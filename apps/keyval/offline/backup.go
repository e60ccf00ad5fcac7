package offline

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
	"github.com/forkbikash/keyval/apps/keyval/timeline"
	"github.com/forkbikash/keyval/core/node"
)

// backupCommand is keyval log backup. It checks no permissions, because a user who can read the
// directory can already read every key in it.
func (p program) backupCommand(c *cli.Context) (err error) {
	path, err := p.logDir(c)
	if err != nil {
		return err
	}
	file := c.String("file")
	if file == "" || file == "-" {
		return cmdline.Usagef("log backup needs the name of a new file: use keyval log backup -file FILE DIR")
	}
	given, err := p.plugFlag(c, "log-store")
	if err != nil {
		return err
	}
	dir, err := datadir.OpenForReading(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(dir.ExplainPermission(err), dir.Close()) }()
	if isWithin(filepath.Dir(file), dir.Path()) {
		return cmdline.Usagef("-file %s is in the data directory: choose another place", file)
	}
	m := dir.Marker()
	stored, err := p.readRemains(dir, given)
	if err != nil {
		return fmt.Errorf("%w; run keyval log verify %s for details", err, dir.Path())
	}
	if !slices.ContainsFunc(stored.Members, func(self node.Member) bool { return self.ID == m.NodeID && !self.Joining }) {
		return fmt.Errorf("%s has not finished joining a cluster, or was removed from it, so it lacks data: use another member's directory", m.NodeID)
	}
	if err := writeNew(file, stored); err != nil {
		return err
	}
	p.PrintLine("wrote %s: %s at revision %d", file, counted(int(stored.Keys), "key", "keys"), stored.Revision) //nolint:gosec // they fit in memory
	p.PrintLine("%s", describeCommitted(dir, stored))
	p.PrintLine("It has the log of %s up to entry %d of term %d; other nodes may have later writes.", m.NodeID, stored.Index, stored.Term)
	return nil
}

// describeCommitted says which revisions of a stopped node are known to be committed. Raft does not
// store that, but the snapshot and the timeline show what the node has applied.
func describeCommitted(dir *datadir.Dir, s *node.StoredState) string {
	committed := timeline.AppliedRevision(dir.TimelineDir(), s.SnapshotRevision)
	if committed > s.Revision { // the records belong to another log
		committed = s.SnapshotRevision
	}
	if committed == s.Revision {
		return "All of its revisions are committed."
	}
	return fmt.Sprintf("Revisions after %d are not known to be committed: they may be writes that were never acknowledged.", committed)
}

// isWithin reports whether the directory inner is outer or lies below it.
func isWithin(inner, outer string) bool {
	want, err := os.Stat(outer)
	if err != nil {
		return false
	}
	for previous := fs.FileInfo(nil); ; inner += string(filepath.Separator) + ".." { // not cleaned: it may be a link
		info, err := os.Stat(inner)
		if err != nil || previous != nil && os.SameFile(info, previous) {
			return false
		}
		if os.SameFile(info, want) {
			return true
		}
		previous = info
	}
}

// writeNew writes a private file that must not exist yet. It removes the file if that fails.
func writeNew(name string, from io.WriterTo) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return cmdline.Usagef("cannot write the backup: %v: name a new file in a directory that you can write to", err)
	}
	to := bufio.NewWriter(&datadir.SyncingWriter{File: f})
	_, err = from.WriteTo(to)
	if err := cmp.Or(err, to.Flush(), f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	_ = datadir.SyncDir(filepath.Dir(name)) // not every file system can
	return nil
}
