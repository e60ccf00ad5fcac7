package program_test

import (
	"archive/tar"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/klauspost/compress/zstd"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
)

// fixtureDir has RELEASE/KIND.tar.zst for each fixture. TestWriteFixtures describes the kinds.
const fixtureDir = "testdata/releases"

// A fixture is the files of a cluster that a release has run, and what that release has said about them.
type fixture struct {
	*ownCluster `json:"-"`

	Kind    string
	Format  uint32
	Host    string // a loopback address of its own, because the members remember each other's
	Members []fixtureMember
	Answers map[string]any // to GET, by path
	Token   string         `json:",omitempty"` // of the user anna

	Backup, Archive bool // whether it has a file of that name
}

type fixtureMember struct {
	Store string
	State fixtureState // when it was killed
}

type fixtureState struct {
	Revision, Keys uint64
	Checksum       string
}

const (
	fixturePassword = "correct horse" // anna's
	fixturePort     = 9100            // is its lock, and the members have the following ones

	// fixtureArchive is relative to the working directory. A cluster stores its archive's absolute path.
	fixtureArchive = "/proc/self/cwd/archive"
)

// Today's program opens the directories, the backup and the archive of each release.
func TestReleasedData(t *testing.T) { forFixtures(t, "plain", (*fixture).check) }

// forFixtures runs test in parallel on each release's fixture of a kind.
func forFixtures(t *testing.T, kind string, test func(*fixture)) {
	t.Helper()
	t.Parallel()
	files, err := filepath.Glob(filepath.Join(fixtureDir, "*", kind+".tar.zst"))
	if err != nil || len(files) == 0 {
		t.Fatalf("found no fixtures of the kind %s: %v", kind, err)
	}
	for _, file := range files {
		release := filepath.Base(filepath.Dir(file))
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			test(openFixture(t, release, kind))
		})
	}
}

// openFixture returns a copy of a fixture, whose nodes have not started.
func openFixture(t *testing.T, release, kind string) *fixture {
	t.Helper()
	f := &fixture{ownCluster: newFixtureCluster(t, kind)}
	if err := extract(filepath.Join(fixtureDir, release, kind+".tar.zst"), f.dir); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(readFile(t, filepath.Join(f.dir, "fixture.json"))), f); err != nil {
		t.Fatal(err)
	}
	f.addNodes()
	if kind == "secured" {
		f.login(f.nodes[0])
	}
	return f
}

func newFixtureCluster(t *testing.T, kind string) *ownCluster {
	t.Helper()
	switch kind {
	case "secured":
		return newOwnCluster(t, fast...)
	case "etcd":
		return &ownCluster{cluster: etcdCluster(t, "wal", "http", fastEtcd)}
	}
	return &ownCluster{cluster: newCluster(t, "", fast...)}
}

// addNodes waits until no other test uses the fixture's addresses, and adds a node for each member.
func (f *fixture) addNodes() {
	t := f.t
	t.Helper()
	addr := func(i int) string { return net.JoinHostPort(f.Host, strconv.Itoa(fixturePort+i)) }
	_, err := os.Stat(filepath.Dir(fixtureArchive))
	harness.Need(t, "Linux, which has /proc and many loopback addresses", err)
	lock, err := net.Listen("tcp", addr(0))
	for ; err != nil && strings.Contains(err.Error(), "address already in use"); lock, err = net.Listen("tcp", addr(0)) {
		time.Sleep(pollInterval)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = lock.Close() }) // after the nodes have exited
	for i, m := range f.Members {
		n := f.outsider(&fleet.Node{ID: fmt.Sprint("node", i), HTTP: addr(2*i + 1), Raft: addr(2*i + 2)})
		n.Dir = filepath.Join(f.dir, n.ID, "data")
		if f.Kind != "etcd" {
			n.flags = []string{"-log-store=" + m.Store}
		}
		f.nodes = append(f.nodes, n)
	}
}

// extract writes the files of a .tar.zst to dir. Trailing zeros, which stores preallocate, become holes.
func extract(file, dir string) error {
	packed, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	unpacked, err := zstd.NewReader(bytes.NewReader(packed))
	if err != nil {
		return err
	}
	defer unpacked.Close()
	for files := tar.NewReader(unpacked); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		name, mode := filepath.Join(dir, filepath.Clean("/"+h.Name)), h.FileInfo().Mode()
		if mode.IsDir() {
			err = os.Mkdir(name, mode.Perm())
		} else {
			b := make([]byte, h.Size)
			_, err = io.ReadFull(files, b)
			err = errors.Join(err, os.WriteFile(name, bytes.TrimRight(b, "\x00"), mode.Perm()), os.Truncate(name, h.Size))
		}
		if err != nil {
			return err
		}
	}
}

// check opens everything in the fixture.
func (f *fixture) check() {
	f.checkDirectories()
	if f.Archive {
		f.run(f.dir, nil, "archive", "verify", "-all", "-endpoints", f.nodes[0].HTTP, fixtureArchive)
		f.checkRestore("-archive", fixtureArchive)
	}
	if f.Backup {
		f.checkRestore("backup")
	}
	f.checkCluster()
	if f.Archive {
		f.checkArchiveContinues()
	}
}

// run runs a command of the cluster's program, which must succeed.
func (f *fixture) run(dir string, env []string, args ...string) {
	f.t.Helper()
	got := f.launch(dir, env, args...).result(f.t)
	if got.code != 0 {
		f.t.Fatalf("keyval %s exited with %d: %s%s", strings.Join(args, " "), got.code, got.stdout, got.stderr)
	}
}

func (f *fixture) launch(dir string, env []string, args ...string) *process {
	f.t.Helper()
	return startProcess(f.t, newCommand(cmp.Or(f.program, binary), dir, append(env, "HOME="+f.logs), args...))
}

// checkDirectories replays each directory alone, because a cluster would replace what one member has lost.
func (f *fixture) checkDirectories() {
	t := f.t
	for i, n := range f.nodes {
		file := filepath.Join(f.dir, n.ID+".backup")
		f.run(f.dir, nil, "log", "verify", n.Dir)
		f.run(f.dir, nil, "log", "backup", "-file", file, n.Dir)
		state, err := fsm.Restore(strings.NewReader(readFile(t, file)))
		if err != nil {
			t.Fatal(err)
		}
		s := state.Summary()
		if got, want := (fixtureState{s.Revision, s.Keys, fmt.Sprintf("%016x", s.Checksum)}), f.Members[i].State; got != want {
			t.Errorf("the directory of %s holds %+v, want %+v", n.ID, got, want)
		}
	}
}

// checkRestore restores from a source into a new cluster.
func (f *fixture) checkRestore(from ...string) {
	n := newCluster(f.t, "", fast...).found("-inmem")
	n.awaitReady()
	f.run(f.dir, nil, append([]string{"restore", "-access", "-exact", "-endpoints", n.HTTP, "-timeout", patience.String()}, from...)...)
	f.checkAnswers(n, "revision", "begin", "complete", "changes")
	f.checkLogins(n)
	kill9(n)
}

// checkCluster starts the members, and lets them write in today's format.
func (f *fixture) checkCluster() {
	if behind := f.nodes[len(f.nodes)-1]; f.Kind == "plain" { // only node1 can win this election
		f.startAll(f.nodes[1], behind)
		behind.awaitInstalled()
		f.nodes[0].start()
	} else {
		f.begin(f.nodes...)
	}
	f.oneCluster()
	f.awaitFormat(command.Version)
	for _, n := range f.nodes {
		f.checkAnswers(n)
	}
	f.checkLogins(f.nodes[0])
	f.nodes[0].put("upgraded", "yes")
	f.awaitKey("upgraded", "yes", f.nodes...)
	f.awaitSameState()
	if _, had := f.Answers["/history?prefix="]; !had {
		f.checkHistoryBegins()
	}
}

// checkHistoryBegins checks that the history of a release without one begins with the upgrade.
func (f *fixture) checkHistoryBegins() {
	var got api.History
	await(f.t, "the history", func() error { return f.nodes[0].getJSON("/history?prefix=", &got) })
	if got.Begin.Revision != f.Members[0].State.Revision || len(got.Changes) == 0 {
		f.t.Errorf("got %+v, want changes since revision %d", got, f.Members[0].State.Revision)
	}
}

// checkAnswers waits until a node says all that the release has said, except for the named fields.
func (f *fixture) checkAnswers(n *node, except ...string) {
	f.t.Helper()
	for path, want := range f.Answers {
		await(f.t, "the answer of the release", func() error {
			var got any
			if err := n.getJSON(path, &got); err != nil {
				return err
			}
			return covers(n.ID+" "+path, got, want, append(except, "remaining", "used"))
		})
	}
}

// covers compares decoded JSON, and allows fields that want lacks.
func covers(path string, got, want any, except []string) error {
	var errs []error
	switch want := want.(type) {
	case map[string]any:
		fields, _ := got.(map[string]any)
		for name := range want {
			if !slices.Contains(except, name) {
				errs = append(errs, covers(path+"."+name, fields[name], want[name], except))
			}
		}
	case []any:
		items, _ := got.([]any)
		if len(items) != len(want) {
			return fmt.Errorf("%s: got %d items, want %d", path, len(items), len(want))
		}
		for i := range want {
			errs = append(errs, covers(fmt.Sprint(path, "[", i, "]"), items[i], want[i], except))
		}
	default:
		if got != want {
			return fmt.Errorf("%s: got %v, want %v", path, got, want)
		}
	}
	return errors.Join(errs...)
}

func (f *fixture) checkLogins(n *node) {
	f.t.Helper()
	if f.Token == "" {
		return
	}
	for _, body := range []string{object("token", f.Token), fmt.Sprintf(`{"name":"anna","password":%q}`, fixturePassword)} {
		await(f.t, "a login", func() error {
			a, err := n.do(http.MethodPost, "/login", body)
			return errors.Join(err, a.is(http.StatusOK, ""))
		})
	}
}

// archive runs an archiver during do, and until the archive has all writes.
func (f *fixture) archive(do func()) {
	f.t.Helper()
	n := f.nodes[0]
	archiver := f.launch(f.dir, nil, "archive", "run", "-endpoints", n.HTTP, "-interval=100ms", "-keep=3650d", fixtureArchive)
	awaitArchived := func() {
		at := fmt.Sprint("r", f.leader().mustStatus().Revision)
		await(f.t, "the archive to have "+at, func() error {
			if got := f.launch(f.dir, nil, "restore", "-endpoints", n.HTTP, "-dry-run", "-archive", fixtureArchive, "-at", at).result(f.t); got.code != 0 {
				return errors.New(got.stderr + archiver.Tail())
			}
			return nil
		})
	}
	awaitArchived()
	do()
	awaitArchived()
	archiver.Stop(time.Minute)
}

func (f *fixture) checkArchiveContinues() {
	f.archive(func() { f.nodes[0].put("archived", "yes") })
	f.run(f.dir, nil, "archive", "verify", "-all", "-endpoints", f.nodes[0].HTTP, fixtureArchive)
}

// awaitFormat waits until all nodes write the given format.
func (c *cluster) awaitFormat(want uint32) {
	c.t.Helper()
	for _, n := range c.nodes {
		await(c.t, fmt.Sprint("format ", want), func() error {
			s, err := n.status()
			if err == nil && s.MinVersion != want {
				err = fmt.Errorf("%s has format %d", n.ID, s.MinVersion)
			}
			return err
		})
	}
}
