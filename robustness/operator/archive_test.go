//go:build linux && long

package operator

// This file has the procedures that use an archive.

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/client/api"
)

// startArchiver returns once a new archive has the cluster. The caller must kill the archiver.
func (c *cluster) startArchiver() (dir string, archiver *fleet.Process) {
	dir = c.newPath("archive")
	archiver = c.archiveTo(dir)
	c.awaitArchived(dir, c.acknowledged())
	return dir, archiver
}

func (c *cluster) archiveTo(dir string) *fleet.Process {
	archiver, err := fleet.Start(dir+".log", "env", append(c.clientEnv(), c.program, "archive", "run", "-interval=100ms", dir)...)
	c.must(err)
	c.t.Cleanup(archiver.Kill)
	return archiver
}

// awaitArchived waits until the newest range of an archive reaches a revision.
func (c *cluster) awaitArchived(dir string, revision uint64) {
	c.await(fmt.Sprint("the archive to reach revision ", revision), func() error {
		if r := c.run("keyval archive list %s", dir); r.code != 0 || c.number(` to r(\d+)`, r) < revision {
			return errors.New(r.output)
		}
		return nil
	})
}

// archivedMoment returns a new revision that the archive has, and the keys at that revision.
func (c *cluster) archivedMoment(dir string) (revision uint64, keys []string) {
	c.awaitWrites()
	revision = c.acknowledged()
	c.awaitArchived(dir, revision)
	return revision, c.keysThrough(revision)
}

// restoreFromArchive goes back too far, and then to a moment that this restore has discarded. Pruning
// in between must keep both, because they follow the newest base.
func restoreFromArchive(c *cluster) {
	dir, archiver := c.startArchiver()
	defer archiver.Kill()
	early, earlyKeys := c.archivedMoment(dir)
	late, lateKeys := c.archivedMoment(dir)
	restore := "keyval restore -save %s -archive " + dir + " -at r"
	c.refuse("archive", "keyval restore -archive %s -at 3d", dir)
	c.replace(earlyKeys, c.rand.IntN(2) == 0, fmt.Sprint(restore, early))
	c.archivedMoment(dir)
	c.succeed("keyval archive prune %s -before now", dir)
	c.succeed("keyval archive verify %s", dir)
	c.replace(lateKeys, false, fmt.Sprint(restore, late))
	archiver.Stop(patience)
	c.succeed("keyval archive forget %s", dir)
}

// revertFromArchive deletes all data, and runs the command that the dry run of a revert prints.
func revertFromArchive(c *cluster) {
	dir, archiver := c.startArchiver()
	defer archiver.Kill()
	c.archivedMoment(dir)
	c.pause()
	before, keys := c.acknowledged(), c.keysThrough(math.MaxUint64)
	c.awaitArchived(dir, before)
	c.succeed("keyval del -prefix %s", dataPrefix)
	plan := c.succeed("keyval revert -archive %s -to r%d -prefix %s -dry-run", dir, before, dataPrefix)
	c.replaced(keys, c.number(`revision (\d+)`, c.succeed("%s", advice("revert", plan.output))))
	archiver.Stop(patience)
	c.succeed("keyval archive forget %s", dir)
}

// rebuildFromArchive leaves the archiver running, so that the newest state in the archive is the empty cluster's.
func rebuildFromArchive(c *cluster) {
	dir, archiver := c.startArchiver()
	defer archiver.Kill()
	c.awaitWrites()
	c.pause()
	path, floor := c.newPath("backup"), c.acknowledged()
	c.awaitArchived(dir, floor)
	c.succeed("keyval backup -archive %s %s", dir, path)
	newest := func() string { return find(`(?m)^(\S+) .* to r\d+`, c.succeed("keyval archive list %s", dir).output) }
	f, lost := c.backedUp(path, floor), newest()
	c.lose(f)
	if c.secured { // the empty cluster refuses its token
		archiver.Kill()
		archiver = c.archiveTo(dir)
	}
	c.await("a base of the empty cluster", func() error {
		if newest() == lost {
			return errors.New("the archive has only the lost cluster")
		}
		return nil
	})
	c.refuse("-cluster", "keyval archive prune %s -before now", dir)
	c.refuse("-timeline", "keyval restore -archive %s", dir)
	c.replaced(f.keys, c.number(restoredAt, c.succeed("keyval restore -access -archive %s -timeline %s", dir, lost)))
	c.logIn()
	archiver.Stop(patience)
	c.succeed("keyval archive forget %s", dir)
}

// recoverBehindArchive loses two disks while the third node is down. The archive has what that node missed,
// so the commands that recover prints must lose nothing.
func recoverBehindArchive(c *cluster) {
	dir, archiver := c.startArchiver()
	defer archiver.Kill()
	n, rest := c.split()
	c.await(n.id+" to know of the archive", func() error {
		status, _, err := c.ask(n)
		if err == nil && !slices.ContainsFunc(status.Archives, func(a api.ArchiveStatus) bool { return !a.Started.IsZero() }) {
			err = errors.New("its status has none")
		}
		return err
	})
	c.stop(n)
	c.replaceAdmin()
	c.awaitWrites()
	c.pause()
	c.awaitArchived(dir, c.acknowledged())
	c.wipe(rest...)
	plan := c.succeed("keyval recover %s", n.data).output
	c.succeed("%s", advice("archive list", plan))
	c.bringUp(c.nodes...)
	warns := func(code string) bool { return strings.Contains(c.run("keyval doctor -o json").output, `"`+code) }
	c.await("keyval doctor to name the archive", func() error {
		if !warns("archive-newer") {
			return errors.New("it does not")
		}
		return nil
	})
	c.replaced(c.keysThrough(math.MaxUint64), c.number(restoredAt, c.succeed("%s", advice("restore", plan))))
	clear(c.announced) // the archive has the revocation too
	if warns("archive-") {
		c.fail("keyval doctor still warns after the archive was restored")
	}
	archiver.Stop(patience)
	c.succeed("keyval archive forget %s", dir)
}
