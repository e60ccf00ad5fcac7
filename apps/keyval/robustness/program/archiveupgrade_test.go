//go:build long

package program_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/archive"
	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/core/command"
)

// An earlier release holds an old format, and then all nodes restart with the current program. The archive's one
// timeline reproduces the checksums in that format, and those after the cluster has changed it.
func TestArchiveAcrossUpgrade(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"4ff60f14", "b694278f"} { // formats 9 and 10
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			testArchiveAcrossUpgrade(t, openFixture(t, release, "migrated"))
		})
	}
}

func testArchiveAcrossUpgrade(t *testing.T, c *fixture) {
	for _, n := range c.nodes {
		n.program = buildRelease(t, oldRelease)
	}
	holder := c.nodes[2]
	holder.env = []string{fmt.Sprint("KEYVAL_MAX_FORMAT=", c.Format)}
	c.startAll(c.nodes...)
	await(t, "the hold", func() error { return hasLogged(holder.process, "holding the cluster's format") })
	c.makeLeader(c.nodes[0])
	await(t, "doctor to show the hold", func() error {
		if got := c.command("doctor").result(t); !strings.Contains(got.stdout, fmt.Sprint("held at ", c.Format)) {
			return errors.New(got.stdout + got.stderr)
		}
		return nil
	})
	dir, endpoints := filepath.Join(c.dir, "archive"), fmt.Sprintf("-endpoints=%s,%s,%s", c.nodes[0].HTTP, c.nodes[1].HTTP, c.nodes[2].HTTP)
	archiver, err := fleet.Start(dir+".log", binary, "archive", "run", endpoints, dir)
	if err != nil {
		t.Fatal(err)
	}
	defer archiver.Kill()
	await(t, "the first base", func() error {
		if log := readFile(t, dir+".log"); !strings.Contains(log, "stored a base") {
			return fmt.Errorf("the archiver has printed: %s", log)
		}
		return nil
	})

	checksums := map[uint64]string{}
	sample := func() {
		w := startWriting(fmt.Sprint("upgrade", len(checksums)), c.nodes...)
		for range 5 {
			w.awaitMore(t, 10)
			s := c.nodes[0].mustStatus()
			checksums[s.AppliedIndex] = s.Checksum
		}
		w.stop()
	}
	sample()
	c.awaitFormat(c.Format)
	kill9(c.nodes...)
	for _, n := range c.nodes {
		n.program, n.env = binary, nil
	}
	c.startAll(c.nodes...)
	c.awaitFormat(command.Version)
	c.nodes[0].awaitAnswer(http.MethodGet, "/status", "", http.StatusOK, `"archives"`) // reports need the new format
	sample()
	await(t, "the end of the upgrade in the timeline", func() error { // it comes once all members have reported
		if got := c.keyval("events"); !strings.Contains(got, fmt.Sprint("format rose from ", c.Format)) {
			return errors.New(got)
		}
		return nil
	})
	if r := run(t, "purge", endpoints, "-prefix", "upgrade"); !strings.Contains(r.stderr, "the archive "+dir+" still holds the purged versions until") {
		t.Errorf("a purge does not name the archive: %s", r.stderr)
	}
	archiver.Stop(time.Minute)
	expectArchived(t, dir, checksums)
}

// The archiver of this release continues the archive of an earlier one, and the reverse.
func TestArchiveOfEarlierReleaseIsContinued(t *testing.T) {
	t.Parallel()
	forReleases(t, func(t *testing.T, release string) {
		old, c := buildRelease(t, release), newCluster(t, "", fast...)
		c.program = old
		n := c.found()
		dir, checksums := filepath.Join(c.dir, "archive"), map[uint64]string{}
		for turn, program := range []string{old, binary, old, binary} {
			kill9(n)
			n.program, n.env = program, []string{holdFormatOf(release)}
			n.start()
			n.awaitReady()
			archiver, err := fleet.Start(fmt.Sprint(dir, turn, ".log"), program, "archive", "run", "-endpoints", n.HTTP, "-interval", "1s", dir)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(archiver.Kill)
			for range 2 { // the second write follows the base
				n.put("turn", fmt.Sprint(turn))
				s := n.mustStatus()
				await(t, "the archive to have the write", func() error {
					if r := run(t, "restore", "-endpoints", n.HTTP, "-dry-run", "-archive", dir, "-at", fmt.Sprint("r", s.Revision)); r.code != 0 {
						return errors.New(r.stderr)
					}
					return nil
				})
			}
			s := n.mustStatus()
			checksums[s.AppliedIndex] = s.Checksum
			archiver.Stop(time.Minute)
			c.oldCommand(program, "archive", "verify", dir)
		}
		expectArchived(t, dir, checksums)
	})
}

// archiveDir reads the archive in a directory.
type archiveDir struct {
	archive.Store // nil, because nothing is written
	files         fs.FS
}

func (d archiveDir) Get(_ context.Context, name string) (io.ReadCloser, error) {
	return d.files.Open(name)
}

func (d archiveDir) List(_ context.Context, prefix string, visit func(string)) error {
	return fs.WalkDir(d.files, ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && strings.HasPrefix(name, prefix) {
			visit(name)
		}
		return err
	})
}

// expectArchived checks that an archive has no gap, and reproduces the checksum at each index.
func expectArchived(t *testing.T, dir string, checksums map[uint64]string) {
	t.Helper()
	a, err := archive.Open(t.Context(), archiveDir{files: os.DirFS(dir)})
	if err != nil {
		t.Fatal(err)
	}
	for index, want := range checksums {
		r, err := a.Restore(t.Context(), archive.Target{Index: index})
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%016x", r.State.Summary().Checksum); got != want {
			t.Errorf("entry %d: got the checksum %s, want %s", index, got, want)
		}
	}
	if ranges := a.Ranges(); len(ranges) != 1 {
		t.Errorf("got the ranges %v, want one", ranges)
	}
}
