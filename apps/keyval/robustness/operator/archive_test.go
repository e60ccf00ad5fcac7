//go:build linux && long

package operator

// This file has the procedures that use an archive.

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client/api"
)

// startArchiver returns once a new archive has the cluster. The caller must kill the archiver.
func (c *cluster) startArchiver() (dir string, archiver *harness.Process) {
	dir = c.newPath("archive")
	archiver = c.archiveTo(dir)
	c.awaitArchived(dir, c.acknowledged())
	return dir, archiver
}

func (c *cluster) archiveTo(dir string) *harness.Process {
	return c.spawn(dir+".log", c.clientEnv(), "archive", "run", "-interval=100ms", dir)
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
	c.await(n.ID+" to know of the archive", func() error {
		kv := c.connect()
		defer kv.Close()
		status, err := kv.Status(c.t.Context(), n.Endpoint())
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
	plan := c.succeed("keyval recover %s", n.Dir).output
	c.succeed("%s", advice("archive list", plan))
	c.bringUp(c.nodes...)
	c.awaitNewer(dir)
	c.replaced(c.keysThrough(math.MaxUint64), c.number(restoredAt, c.succeed("%s", advice("restore", plan))))
	clear(c.announced) // the archive has the revocation too
	if len(c.archiveFindings(dir)) > 0 {
		c.fail("keyval doctor still warns after the archive was restored")
	}
	archiver.Stop(patience)
	c.succeed("keyval archive forget %s", dir)
}

// archiveFindings returns the messages of keyval doctor about an archive, by their codes.
func (c *cluster) archiveFindings(dir string) map[string]string {
	var report struct {
		Findings []struct{ Code, Message string }
	}
	output := c.run("keyval doctor -o json").output
	c.must(json.NewDecoder(strings.NewReader(output[max(0, strings.Index(output, "{")):])).Decode(&report))
	found := map[string]string{}
	for _, f := range report.Findings {
		if strings.Contains(f.Message, dir+" ") {
			found[f.Code] = f.Message
		}
	}
	return found
}

// awaitNewer returns the timeline that keyval doctor names because the cluster lacks its entries.
func (c *cluster) awaitNewer(dir string) (timeline string) {
	c.await("keyval doctor to name a timeline", func() error {
		findings := c.archiveFindings(dir)
		if timeline = find(`timeline (?:is )?(\d+T[\w-]+)`, findings["archive-newer"]); timeline == "" {
			return fmt.Errorf("it reports %v", findings)
		}
		return nil
	})
	return timeline
}

// snapshotDisks stops the cluster, and returns a copy of each node's disk.
func (c *cluster) snapshotDisks() map[*node]string {
	c.pause()
	c.stop(c.nodes...)
	copies := map[*node]string{}
	for _, n := range c.nodes {
		copies[n] = c.newPath("disk")
		c.record("%s is copied to %s", n.ID, copies[n])
		c.must(os.CopyFS(copies[n], os.DirFS(n.Dir)))
	}
	return copies
}

// swapDisks restarts the cluster on other disks. Their paths then hold the disks that it had.
func (c *cluster) swapDisks(disks map[*node]string) {
	c.kill(c.nodes...)
	for n, other := range disks {
		c.record("%s swaps its disk with %s", n.ID, other)
		c.must(errors.Join(os.Rename(n.Dir, other+".old"), os.Rename(other, n.Dir), os.Rename(other+".old", other)))
	}
	c.bringUp(c.nodes...)
}

// rollBackBehindArchive returns all disks to snapshots. The timeline that keyval doctor names must have every
// write and revocation since then.
func rollBackBehindArchive(c *cluster) {
	dir, archiver := c.startArchiver()
	defer archiver.Kill()
	snapshots := c.snapshotDisks()
	c.bringUp(c.nodes...)
	c.replaceAdmin()
	c.resume()
	c.awaitWrites()
	c.pause()
	c.awaitArchived(dir, c.acknowledged())
	c.swapDisks(snapshots)
	timeline := c.awaitNewer(dir)
	c.refuse("lacks", "keyval archive verify %s", dir)
	c.refuse("-timeline", "keyval restore -archive %s", dir)
	if r := c.succeed("keyval restore -dry-run -archive %s -timeline %s", dir, timeline); c.secured && !strings.Contains(r.output, "without -access") {
		c.fail("want a warning of the revocations, but %v", r)
	}
	restored := c.succeed("keyval restore -access -no-save -archive %s -timeline %s", dir, timeline)
	c.replaced(c.keysThrough(math.MaxUint64), c.number(restoredAt, restored))
	clear(c.announced) // the archive has the revocation too
	c.await("the warning to end", func() error {
		if message := c.archiveFindings(dir)["archive-newer"]; message != "" {
			return errors.New(message)
		}
		return nil
	})
	c.succeed("keyval archive verify %s", dir)
	if c.secured {
		c.refuse("not compared with the cluster", "env KEYVAL_TOKEN=%s keyval archive verify %s", c.admins[len(c.admins)-2].token, dir)
	}
	archiver.Stop(patience)
	c.succeed("keyval archive forget %s", dir)
}

// archiveClone lets a clone with test data write to the archive. It runs at the original's addresses while that
// is stopped, as it would in a network of its own.
func archiveClone(c *cluster) {
	dir, archiver := c.startArchiver()
	disks := c.snapshotDisks()
	c.bringUp(c.nodes...)
	c.resume()
	floor, _ := c.archivedMoment(dir)
	c.pause()
	archiver.Stop(patience)

	c.swapDisks(disks)
	var revision uint64
	for i := 0; revision <= c.acknowledged(); i++ { // until it looks newer
		revision = c.number(`revision (\d+)`, c.succeed("keyval put %stest%d x", dataPrefix, i))
	}
	archiver = c.archiveTo(dir)
	original := c.awaitNewer(dir)
	c.awaitArchived(dir, revision)
	archiver.Stop(patience)

	c.swapDisks(disks)
	path := c.newPath("backup")
	c.refuse("-timeline", "keyval backup -archive %s %s", dir, path)
	c.refuse("lacks", "keyval archive verify %s", dir)
	c.succeed("keyval backup -archive %s -timeline %s %s", dir, original, path)
	c.backedUp(path, floor)
	archiver = c.archiveTo(dir)
	defer archiver.Kill()
	if clone := c.awaitNewer(dir); clone == original {
		c.fail("keyval doctor names the cluster's own timeline %s", original)
	}
	archiver.Stop(patience)
	r := c.succeed("keyval archive verify -accept-loss %s", dir)
	if clone := find(`accepted the loss .* timeline (\S+)`, r.output); clone == "" || strings.Contains(r.output, "verified the timeline "+clone) {
		c.fail("want the original's history, but %v", r)
	}
	c.succeed("keyval archive forget %s", dir)
}
