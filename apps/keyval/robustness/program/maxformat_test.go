//go:build long

package program_test

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	own "github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/core/command"
)

// holdFormatOf returns the variable that holds the format of a release.
func holdFormatOf(release string) string { return fmt.Sprint("KEYVAL_MAX_FORMAT=", releases[release]) }

// A secured cluster of a recent release is upgraded with its format held, is used, and returns to that
// release. This fails if anything new reaches a file or a member before the format allows it, so
// heldCluster.use should include each feature that stores something.
func TestUpgradeIsUndone(t *testing.T) {
	t.Parallel()
	forReleases(t, testUpgradeIsUndone)
}

func testUpgradeIsUndone(t *testing.T, release string) {
	old, format := buildRelease(t, release), releases[release]
	held := format < command.Version
	h := startHeld(t, old, holdFormatOf(release))
	h.grant(old, "before")
	h.roll(binary)
	if got := h.start(binary, "doctor"); got.Code(t) > 1 || strings.Contains(got.Stdout.String(), fmt.Sprint("held at ", format)) != held {
		t.Errorf("doctor should show a hold: %t; got %s%s", held, got.Stdout.String(), got.Stderr.String())
	}
	h.use()
	const report = `{"name":"/a","keep_seconds":3600,"earlier":{"cluster_id":"lost","revision":1,"time":"2027-01-01T00:00:00Z"}}`
	h.leader().awaitAnswer(http.MethodPost, "/archives", report, http.StatusOK, "") // there may be an election

	archive, backup := filepath.Join(h.dir, "archive"), filepath.Join(h.dir, "held.backup")
	archiver := h.start(binary, "archive", "run", archive)
	await(t, "the first base", func() error { return hasLogged(archiver, "stored a base") })
	h.grant(binary, "meanwhile")
	h.write(func(w *writes) { h.restart(h.leader(), binary, w) }) // before format 11, followers must forward these without tags
	h.must(binary, "backup", backup)
	saved, revision := maps.Clone(h.acked), h.leader().mustStatus().Revision
	await(t, "the archive to have all writes", func() error {
		_, err := h.run(binary, "restore", "-dry-run", "-archive", archive, "-at", fmt.Sprint("r", revision))
		return err
	})
	archiver.Signal(t, syscall.SIGTERM)
	archiver.Code(t)
	h.awaitFormat(format)

	h.roll(old)
	h.write(func(*writes) {
		kill9(h.nodes...)
		h.startAll(h.nodes...)
	})
	for key, lease := range h.leases {
		h.must(old, "lease", "revoke", lease)
		await(t, "the end of the lease", func() error { return h.nodes[0].lacks(key) })
		delete(h.acked, key)
	}
	for _, from := range [][]string{{backup}, {"-archive", archive}} {
		c := newCluster(t, "", fast...)
		c.program = old
		n := c.found()
		c.oldCommand(old, append([]string{"restore", "-timeout", patience.String()}, from...)...)
		c.awaitKeys(saved, n)
		kill9(n)
	}
	if !held {
		return
	}

	// One member holds the format for all. Without it, there is no way back.
	kill9(h.nodes...)
	for _, n := range h.nodes {
		n.program = binary
	}
	holder := h.nodes[2]
	h.nodes[0].env, h.nodes[1].env = nil, nil
	h.startAll(h.nodes...)
	await(t, "the hold", func() error { return hasLogged(holder.process, "holding the cluster's format") })
	h.makeLeader(h.nodes[0])
	h.write(func(*writes) { h.makeLeader(h.nodes[1]) })
	h.awaitFormat(format)
	holder.env = nil
	h.write(func(w *writes) {
		h.restart(holder, binary, w)
		h.awaitFormat(command.Version)
	})
	if got := h.must(binary, "events"); !strings.Contains(got, fmt.Sprint("format rose from ", format)) {
		t.Errorf("the timeline lacks the end of the upgrade:\n%s", got)
	}
	h.must(binary, "backup", backup+".new")
	if _, err := h.run(old, "restore", "-dry-run", backup+".new"); err == nil || !strings.Contains(err.Error(), "newer") {
		t.Errorf("the old release on a backup without the hold: got %v, want that it is too new", err)
	}
	holder.expectTooNewFor(old)
}

// A member that arrives with -max-format after the upgrade has been completed works as any other.
func TestMaxFormatAfterUpgrade(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 2, fast...)
	o.awaitFormat(command.Version)
	joined := o.node(fmt.Sprint("-max-format=", releases[oldRelease]))
	joined.start("-join", o.nodes[0].HTTP, "-join-token-file", o.join)
	o.members(o.nodes...)
	moved := o.nodes[1]
	kill9(moved)
	moved.env, moved.Raft = []string{holdFormatOf(oldRelease)}, freeAddr(t)
	moved.start()
	o.members(o.nodes...)
	for _, n := range []*node{joined, moved} {
		await(t, "the warning", func() error { return hasLogged(n.process, "already newer than -max-format") })
		o.makeLeader(n)
		n.put(n.ID, "led")
	}
	o.awaitFormat(command.Version)
}

// A cluster that was converted from etcd with its format held can return to a recent release.
func TestMaxFormatWithEtcdFlags(t *testing.T) {
	t.Parallel()
	forReleases(t, func(t *testing.T, release string) {
		c := realEtcd(t, 1)
		n := c.nodes[0]
		kill9(n)
		n.program, n.env = "", []string{holdFormatOf(release)}
		c.begin(n)
		c.oneCluster()
		n.put("user1", "batman")
		kill9(n)
		c.program = buildRelease(t, release)
		c.begin(n)
		c.awaitKey("user1", "batman", n)
	})
}

// A setting that is left from an earlier upgrade stops the node before it touches its directory.
func TestMaxFormatBelowOldestWritten(t *testing.T) {
	t.Parallel()
	n := newCluster(t, "").node()
	n.env = []string{fmt.Sprint("KEYVAL_MAX_FORMAT=", command.OldestWritten-1)}
	if err := n.launch(); err != nil {
		t.Fatal(err)
	}
	if code := n.Code(t); code != 2 || !strings.Contains(n.Stderr.String(), "writes no format below") {
		t.Errorf("got exit code %d, want 2 and the reason:\n%s", code, n.Tail())
	}
	if files, _ := os.ReadDir(n.Dir); len(files) > 0 {
		t.Errorf("got the files %v, want none", files)
	}
}

// An earlier release can hold an older format. A current node neither joins such a cluster nor stays in it,
// and that release starts on its directory again. Once all nodes have stopped, two of three upgrade it.
func TestClusterOfOldFormat(t *testing.T) {
	t.Parallel()
	const old = command.OldestWritten - 1
	c := newCluster(t, "", fast...)
	c.program = buildRelease(t, oldRelease)
	first := c.found(fmt.Sprint("-max-format=", old))
	c.join(first)
	c.join(first)
	c.members(c.nodes...)
	members, upgraded := slices.Clone(c.nodes), c.nodes[2]
	c.makeLeader(first)
	first.put("before", "1")

	kill9(upgraded)
	upgraded.program = binary
	if err := upgraded.launch(); err != nil {
		t.Fatal(err)
	}
	await(t, "the halt", func() error { return hasLogged(upgraded.process, "stop all nodes") })
	first.put("meanwhile", "2")
	kill9(upgraded)
	upgraded.program = c.program
	upgraded.start()
	c.awaitKeys(map[string]string{"before": "1", "meanwhile": "2"}, members...)
	c.awaitFormat(old)

	joiner := c.node()
	joiner.program = binary
	if err := joiner.launch("-join", first.HTTP); err != nil {
		t.Fatal(err)
	}
	await(t, "the refusal", func() error { return hasLogged(joiner.process, "first upgrade or remove") })
	kill9(joiner)
	if got, err := first.cluster(); err != nil || len(got.Members) != len(members) {
		t.Fatalf("got the members %+v, %v, want that %s was not admitted", got.Members, err, joiner.ID)
	}

	// The member that holds the format stays down.
	kill9(members...)
	c.nodes = members[1:]
	for _, n := range c.nodes {
		n.program = binary
	}
	c.startAll(c.nodes...)
	c.awaitFormat(command.OldestWritten) // a newer one waits for that member
	upgraded.put("after", "3")
	c.awaitKeys(map[string]string{"before": "1", "meanwhile": "2", "after": "3"}, c.nodes...)
}

func hasLogged(p *process, text string) error {
	if !strings.Contains(p.Stderr.String(), text) {
		return fmt.Errorf("the log lacks %q:\n%s", text, p.Tail())
	}
	return nil
}

// A heldCluster is a secured cluster whose nodes hold its format, and what it must not lose.
type heldCluster struct {
	*ownCluster
	acked  map[string]string
	leases map[string]string // ids by key
}

// startHeld starts a node of program on each store. An old program must ignore the variable hold.
func startHeld(t *testing.T, program, hold string) *heldCluster {
	t.Helper()
	h := &heldCluster{ownCluster: newOwnCluster(t, eager...), acked: map[string]string{}, leases: map[string]string{}}
	for _, store := range []string{"wal", "bolt", "pebble"} {
		n := h.node("-log-store=" + store)
		n.program, n.env = program, []string{hold}
	}
	first := h.nodes[0]
	first.start("-secure")
	h.login(first)
	h.admit(first, 0)
	for _, n := range h.nodes[1:] {
		n.start("-join", first.HTTP, "-join-token-file", h.join)
	}
	h.members(h.nodes...)
	h.must(program, "login", "-token-file", own.Folder(first.security()).RootToken(), "https://"+first.HTTP)
	return h
}

// start starts a command of program as root.
func (h *heldCluster) start(program string, args ...string) *process {
	h.t.Helper()
	return startProcess(h.t, newCommand(program, h.dir, []string{"HOME=" + h.dir}, args...))
}

func (h *heldCluster) run(program string, args ...string) (string, error) {
	h.t.Helper()
	p := h.start(program, append(args, "-timeout="+patience.String())...)
	if code := p.Code(h.t); code != 0 {
		return "", fmt.Errorf("%s %s exited with %d: %s", filepath.Base(program), strings.Join(args, " "), code, p.Stderr.String())
	}
	return strings.TrimSpace(p.Stdout.String()), nil
}

func (h *heldCluster) must(program string, args ...string) string {
	h.t.Helper()
	out, err := h.run(program, args...)
	if err != nil {
		h.t.Fatal(err)
	}
	return out
}

// grant writes a key with a lease that outlasts the test.
func (h *heldCluster) grant(program, key string) {
	h.t.Helper()
	h.leases[key], h.acked[key] = h.must(program, "lease", "grant", "1h"), "leased"
	h.must(program, "put", "-lease", h.leases[key], key, h.acked[key])
}

// write calls do while clients write at all nodes, and then checks that every node has all writes so far.
func (h *heldCluster) write(do func(*writes)) {
	h.t.Helper()
	w := startWriting(fmt.Sprint("after-", len(h.acked)), h.nodes...)
	w.awaitMore(h.t, 20)
	do(w)
	w.awaitMore(h.t, 100)
	maps.Copy(h.acked, w.stop())
	h.awaitKeys(h.acked, h.nodes...)
	h.awaitSameState()
}

// restart kills n, and starts it with program once it has missed enough to need a snapshot.
func (h *heldCluster) restart(n *node, program string, w *writes) {
	h.t.Helper()
	kill9(n)
	w.awaitMore(h.t, 200)
	n.program = program
	n.start()
	n.awaitReady()
}

// roll restarts each node with program, and lets it lead.
func (h *heldCluster) roll(program string) {
	h.t.Helper()
	for _, n := range h.nodes {
		h.write(func(w *writes) {
			h.restart(n, program, w)
			h.makeLeader(n)
		})
	}
}

// use makes the current program write all kinds of entries and files.
func (h *heldCluster) use() {
	h.t.Helper()
	file := filepath.Join(h.dir, "used.backup")
	const lock = "_locks/job/1" // before format 13, the restore must bring it back, as an older member does
	h.grant(binary, lock)
	for _, args := range [][]string{
		{"backup", file},
		{"del", lock},
		{"restore", file},
		{"role", "add", "readers"},
		{"token", "add", "spare"},
		{"quota", "set", "team/", "1MiB"},
		{"put", "-m", "a message", "team/secret", "old"},
		{"put", "team/secret", "new"},
		{"purge", "team/secret"},
		{"put", "-ttl", "2s", "brief", "value"}, // the next leader inherits it, and logs its age only from format 11 on
	} {
		h.must(binary, args...)
	}
	h.acked["team/secret"] = "new"
	h.must(binary, "revert", "-change", strings.TrimPrefix(h.must(binary, "put", "team/secret", "wrong"), "revision "))
	h.write(func(w *writes) { h.restart(h.leader(), binary, w) })
	await(h.t, "a lease to expire", func() error { return h.leader().lacks("brief") })

	// This node's directory is then one that the current program has created.
	n := h.nodes[2]
	kill9(n)
	n.wipe()
	h.admit(h.leader(), 0)
	n.start("-join", h.nodes[0].HTTP, "-join-token-file", h.join)
	h.members(h.nodes...)
}
