//go:build long

package program_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	own "github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/credentials"
)

// rejoin runs keyval rejoin on the stopped node, and returns the folder that it made.
func (n *node) rejoin(flags ...string) string {
	n.c.t.Helper()
	got := succeedsIn(n.c.t, n.c.dir, append([]string{"rejoin", "-o=json", n.Dir}, flags...)...)
	var made struct {
		SetAside string `json:"set_aside"`
	}
	if err := json.Unmarshal([]byte(got.stdout), &made); err != nil {
		n.c.t.Fatalf("%v: %s", err, got.stdout)
	}
	return made.SetAside
}

// refusesRejoin checks that keyval rejoin fails with these words, and changes nothing.
func (n *node) refusesRejoin(code int, words string, flags ...string) {
	t := n.c.t
	t.Helper()
	before := fileSizes(t, n.Dir)
	if got := runIn(t, n.c.dir, append([]string{"rejoin", n.Dir}, flags...)...); got.code != code || !strings.Contains(got.stderr, words) {
		t.Errorf("got exit code %d and %q, want %d and %q", got.code, got.stderr, code, words)
	}
	if after := fileSizes(t, n.Dir); after != before {
		t.Errorf("the directory changed from\n%s\nto\n%s", before, after)
	}
}

// awaitPeers waits until the node has noted the addresses of the others.
func (n *node) awaitPeers(peers ...*node) {
	n.c.t.Helper()
	await(n.c.t, "the record of "+n.ID, func() error {
		text, err := os.ReadFile(datadir.PeersFile(n.Dir))
		for _, peer := range peers {
			if err == nil && !strings.Contains(string(text), peer.Raft) {
				err = fmt.Errorf("it lacks %s", peer.ID)
			}
		}
		return err
	})
}

func overwrite(t *testing.T, elem ...string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(elem...), []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
}

// The founder has no -join among its flags, and would found a cluster in an empty directory.
func TestFounderRejoins(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "wal", 3, fast...)
	n, rest := c.nodes[0], c.nodes[1:]
	id := n.mustStatus().ClusterID
	runIn(t, c.dir, "rejoin", n.Dir).expect(t, 1, "in use")
	for _, tt := range []struct {
		name  string
		stops func(value string)
	}{
		{"removed", func(string) {
			succeedsIn(t, c.dir, "members", "remove", "-endpoints", rest[0].HTTP, n.ID)
			if n.Code(t); !strings.Contains(n.Stderr.String(), "keyval rejoin "+n.Dir) {
				t.Errorf("the removed node does not advise keyval rejoin:\n%s", n.Tail())
			}
			if got := runIn(t, c.dir, "doctor", n.Dir); got.code != 1 || !strings.Contains(got.stdout, "no longer a member") {
				t.Errorf("doctor on the removed node's directory: got %+v", got)
			}
		}},
		{"damaged log", func(value string) {
			n.term()
			flipBit(t, filepath.Join(n.Dir, "log"), value)
		}},
		{"damaged marker", func(string) {
			n.term()
			overwrite(t, n.Dir, "keyval.json")
		}},
		{"lost marker", func(string) {
			n.term()
			hide(t, filepath.Join(n.Dir, "keyval.json"))
		}},
		{"older release", func(string) {
			n.term()
			hide(t, datadir.PeersFile(n.Dir))
		}},
	} {
		value := "written before: " + tt.name
		rest[0].put("user1", value)
		c.awaitKey("user1", value, n)
		n.awaitPeers(rest...)
		tt.stops(value)
		folder := n.rejoin()
		if again := n.rejoin(); folder == "" || again != "" {
			t.Errorf("%s: got the folders %q and %q, want only the first", tt.name, folder, again)
		}
		n.start()
		if got := c.members(c.nodes...).ClusterID; got != id {
			t.Fatalf("%s: got cluster %s, want %s", tt.name, got, id)
		}
		c.awaitKey("user1", value, n)
	}
}

// In an empty directory, the founder's usual flags name no cluster to join.
func TestFounderWithoutFilesRejoins(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "wal", 3, fast...)
	n, other := c.nodes[0], c.nodes[1]
	id := n.mustStatus().ClusterID
	n.put("user1", "batman")
	for _, left := range []string{"", ".", "timeline"} {
		n.term()
		n.vanish()
		runIn(t, c.dir, "rejoin", n.Dir).expect(t, 1, "-join")
		runIn(t, c.dir, "rejoin", "-join", n.HTTP, n.Dir).expect(t, 1, "no leader can be reached", "restore a backup")
		if _, err := os.Stat(n.Dir); err == nil {
			t.Fatal("a refused command has left a directory")
		}
		if left != "" {
			if err := os.MkdirAll(filepath.Join(n.Dir, left), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if folder := n.rejoin("-join", other.HTTP); (folder != "") != (left == "timeline") {
			t.Errorf("with %q left: got the folder %q", left, folder)
		}
		n.start()
		if got := c.members(c.nodes...).ClusterID; got != id {
			t.Fatalf("with %q left: got cluster %s, want %s", left, got, id)
		}
		c.awaitKey("user1", "batman", n)
	}
	foreign := t.TempDir()
	overwrite(t, foreign, "thesis.tex")
	runIn(t, c.dir, "rejoin", "-join", other.HTTP, foreign).expect(t, 1, "not a node's data directory")
}

func TestDamagedFilesAdviseRejoin(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 1)
	n := o.nodes[0]
	n.term()
	for file, text := range map[string]string{
		"log/wal-meta.db": "", "log/guard.mark": "garbage", "security/ca.crt": "garbage", "security/node.crt": "garbage", "security/node.key": "garbage",
	} {
		name := filepath.Join(n.Dir, file)
		err := errors.Join(os.Rename(name, name+".kept"), os.WriteFile(name, []byte(text), 0o600))
		if got := run(t, n.args()...); got.code != 1 || !strings.Contains(got.stderr, "keyval rejoin") {
			t.Errorf("%s: got %+v, want the advice to rejoin", file, got)
		}
		if err := errors.Join(err, os.Rename(name+".kept", name)); err != nil {
			t.Fatal(err)
		}
	}
}

// A leader that has just lost its quorum does not know that yet.
func TestRejoinNeedsQuorumWithoutTheNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "wal", 2, harness.Timeouts(time.Second)...)
	n := c.follower()
	leader := others(c.nodes, n)[0]
	n.awaitPeers(leader)
	kill9(n)
	before := fileSizes(t, n.Dir)
	p := launch(t, c.dir, nil, "rejoin", "-yes", n.Dir)
	await(t, "the leader to step down", func() error {
		if leader.mustStatus().Leader != nil {
			return errors.New("it still leads")
		}
		return nil
	})
	kill9(leader) // or the command would wait for an election
	if code := p.Code(t); code != 1 || !strings.Contains(p.Stderr.String(), "keyval recover") || fileSizes(t, n.Dir) != before {
		t.Errorf("got exit code %d and %q, want 1, the advice to recover, and no change", code, p.Stderr.String())
	}
}

func TestRejoinAfterRecoveryElsewhere(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "wal", fast...)
	var addrs []string
	for range 3 {
		addrs = append(addrs, c.node().HTTP)
	}
	c.flags = slices.Concat(c.flags, []string{"-bootstrap-expect=3", "-join", strings.Join(addrs, ",")})
	c.begin(c.nodes...)
	c.oneCluster()
	c.nodes[0].put("user1", "batman")
	c.awaitKey("user1", "batman", c.nodes...)
	for _, n := range c.nodes {
		n.awaitPeers(others(c.nodes, n)...)
	}
	kill9(c.nodes...)
	survivor, rest := c.nodes[2], c.nodes[:2]
	succeedsIn(t, c.dir, "recover", survivor.Dir)
	rest[0].refusesRejoin(1, "no leader can be reached", "-yes")
	survivor.start()
	rest[0].refusesRejoin(2, "may hold writes")
	for _, n := range rest {
		n.rejoin("-yes")
	}
	kill9(survivor)
	c.begin(c.nodes...)
	c.oneCluster()
	c.awaitKey("user1", "batman", c.nodes...)
}

func TestSecuredNodeRejoins(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, fast...)
	first, n := o.nodes[0], o.nodes[1]
	first.put("user1", "batman")
	back := func(n *node, flags ...string) {
		t.Helper()
		n.start(flags...)
		o.members(o.nodes...)
		o.awaitKey("user1", "batman", n)
		n.awaitAuthorityKey()
	}

	// A voter needs no token, although it has lost its key and its token file.
	n.awaitPeers(first)
	n.term()
	hide(t, filepath.Join(n.security(), "node.key"))
	n.rejoin()
	back(n, "-join", first.HTTP, "-join-token-file", filepath.Join(o.dir, "deleted"))

	// Without its certificates it does, but only once.
	n.awaitPeers(first)
	n.term()
	hide(t, n.security())
	n.refusesRejoin(1, "-join-token-file")
	n.rejoin("-join-token-file", o.join)
	back(n)

	// The founder has lost all its files, and its flags would found another secured cluster.
	first.term()
	first.vanish()
	runIn(t, o.dir, "rejoin", "-join", n.HTTP, first.Dir).expect(t, 1, "-join-token-file")
	first.rejoin("-join", n.HTTP, "-join-token-file", o.join)
	back(first, "-secure")

	// The founder was removed, and the CA replaced.
	first.awaitPeers(n)
	o.makeLeader(n)
	root := filepath.Join(o.dir, "root.token")
	if err := os.WriteFile(root, []byte(o.root.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	succeedsIn(t, o.dir, "login", "-token-file", root, "https://"+n.HTTP)
	succeedsIn(t, o.dir, "members", "remove", first.ID)
	first.Code(t)
	o.members(o.nodes[1:]...)
	await(t, "the rotation", func() error { // an election interrupts it
		if got := runIn(t, o.dir, "cert", "rotate", "-endpoints", n.HTTP, n.Dir); got.code != 0 {
			return fmt.Errorf("got %+v", got)
		}
		return nil
	})
	first.refusesRejoin(1, "-join-token-file")
	ca, err := own.Folder(n.security()).Authority()
	if err != nil {
		t.Fatal(err)
	}
	o.root.Authority = ca.Fingerprint()
	o.admit(n, 0)
	first.rejoin("-join-token-file", o.join)
	back(first, "-secure")
}

// The client port requires a login, so only the peer port leads to the leader.
func TestRejoinWithEtcdFlags(t *testing.T) {
	t.Parallel()
	c := etcdCluster(t, "wal", "http", fastEtcd)
	for range 3 {
		c.node()
	}
	c.begin(c.nodes...)
	id := c.oneCluster()
	n := c.nodes[0]
	n.put("user1", "batman")
	token := n.addRoot("correct horse battery")
	n.awaitAnswer(http.MethodPost, authEnable, "{}", http.StatusOK, "")
	c.http.Transport = withToken{c.http.Transport, token}
	n.awaitPeers(c.nodes[1:]...)
	runIn(t, c.dir, "doctor", n.Dir).expect(t, 2, "keyval login http://"+n.HTTP)
	n.term()
	if folder := n.rejoin(); !strings.HasPrefix(folder, filepath.Join(n.Dir, "member")) {
		t.Errorf("got the folder %s, want one in member", folder)
	}
	n.start()
	if got := c.members(c.nodes...).ClusterID; got != id {
		t.Errorf("got cluster %s, want %s", got, id)
	}
	c.awaitKey("user1", "batman", n)

	n = c.nodes[1]
	n.awaitPeers(c.nodes[0], c.nodes[2])
	n.term()
	overwrite(t, n.Dir, "member", "keyval", "log", "wal-meta.db")
	n.env = append(n.env, "KEYVAL_AUTO_REJOIN=true")
	n.start()
	c.members(c.nodes...)
	c.awaitKey("user1", "batman", n)
}

func TestAutoRejoin(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "bolt", 3, append([]string{"-auto-rejoin"}, fast...)...)
	n, rest := c.nodes[0], c.nodes[1:]
	damage := func(value string, nodes ...*node) {
		t.Helper()
		c.leader().put("user1", value)
		c.awaitKey("user1", value, c.nodes...)
		for _, n := range nodes {
			n.awaitPeers(others(c.nodes, n)...)
			n.term()
			flipBit(t, filepath.Join(n.Dir, "log"), value)
		}
	}
	exits := func(n *node, reason string, flags ...string) {
		t.Helper()
		before := n.setAside()
		got := run(t, n.args(flags...)...)
		if got.code != 1 || !strings.Contains(got.stderr, "is damaged") || !strings.Contains(got.stderr, reason) || !slices.Equal(n.setAside(), before) {
			t.Errorf("got exit code %d, the folders %q and\n%s\nwant 1, no new folder, and %q", got.code, n.setAside(), got.stderr, reason)
		}
	}

	rest[0].put("user2", "robin")
	damage("the first damaged value", n)
	exits(n, "", "-auto-rejoin=false")
	n.start()
	c.members(c.nodes...)
	c.awaitKey("user1", "the first damaged value", n)

	folder := n.setAside()[0]
	saved := succeedsIn(t, c.dir, "log", "backup", "-file", "saved", folder)
	if !strings.Contains(saved.stdout, "1 key at revision 1") || !strings.Contains(saved.stderr, "is damaged") {
		t.Errorf("got %+v, want the key from before the damage, and a warning", saved)
	}
	for _, args := range [][]string{{"doctor", n.Dir}, {"doctor"}, {"purge", "-yes", "user1"}} {
		await(t, args[0]+" to name the files, and only with the directory to advise deleting them", func() error {
			got := runIn(t, c.dir, append(args, "-endpoints", n.HTTP)...)
			if said := got.stdout + got.stderr; !strings.Contains(said, "set-aside") || strings.Contains(said, "delete the folder") != slices.Contains(args, n.Dir) {
				return fmt.Errorf("got %+v", got)
			}
			return nil
		})
	}

	damage("the second damaged value", n)
	exits(n, "files were set aside before")

	hide(t, filepath.Join(n.Dir, "set-aside"))
	succeedsIn(t, c.dir, "members", "remove", "-endpoints", c.leader().HTTP, n.ID)
	exits(n, "it was removed from the cluster")

	// The others' files may hold the only copies of a write.
	rest[0].awaitPeers(rest[1])
	kill9(rest...)
	overwrite(t, rest[0].Dir, "keyval.json")
	if got := run(t, rest[0].args()...); got.code != 1 || !strings.Contains(got.stderr, "no leader can be reached") || rest[0].setAside() != nil {
		t.Errorf("without a leader, got %+v and the folders %q", got, rest[0].setAside())
	}
}

// A machine that was removed boots again, and must not take the seat of its replacement.
func TestReplacedNodeDoesNotRejoinByItself(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "wal", 3, fast...)
	n := c.nodes[2]
	n.awaitPeers(c.nodes[:2]...)
	n.term()
	if err := os.Rename(n.Dir, n.Dir+".old"); err != nil {
		t.Fatal(err)
	}
	n.start("-join", c.nodes[0].HTTP)
	c.members(c.nodes...)
	n.term()
	n.Dir += ".old"
	overwrite(t, n.Dir, "log", "guard.mark")
	if got := run(t, n.args("-auto-rejoin")...); got.code != 1 || !strings.Contains(got.stderr, "it was removed") || n.setAside() != nil {
		t.Errorf("got %+v and the folders %q, want a refusal", got, n.setAside())
	}
}

// It still has the CA key, but not the certificate with which it could ask about itself.
func TestRemovedVoterWithoutCertificateDoesNotRejoinByItself(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, fast...)
	n := o.nodes[2]
	o.logIn(o.nodes[0])
	n.awaitAuthorityKey()
	n.awaitPeers(o.nodes[:2]...)
	n.term()
	o.does(0, "removed", "members", "remove", n.ID)
	overwrite(t, n.Dir, "log", "guard.mark")
	hide(t, filepath.Join(n.security(), "node.crt"))
	if got := run(t, n.args("-auto-rejoin")...); got.code != 1 || !strings.Contains(got.stderr, "cannot confirm") || n.setAside() != nil {
		t.Errorf("got %+v and the folders %q, want a refusal", got, n.setAside())
	}
}

func (n *node) setAside() []string {
	folders, _ := filepath.Glob(filepath.Join(n.Dir, "set-aside", "*")) // the pattern is valid
	return folders
}

// Consul's runbook recovers every node. Here each of them then records the others as removed.
func TestRecoveryOnEveryNode(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *cluster{
		"open":    func(t *testing.T) *cluster { return startCluster(t, "wal", 3, fast...) },
		"secured": func(t *testing.T) *cluster { return startOwn(t, 3, fast...).cluster },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t)
			c.nodes[0].put("user1", "batman")
			c.awaitKey("user1", "batman", c.nodes...)
			kill9(c.nodes...)
			var addrs []string
			for _, n := range c.nodes {
				succeedsIn(t, c.dir, "recover", n.Dir)
				addrs = append(addrs, n.HTTP)
			}
			c.flags = slices.Concat(c.flags, []string{"-join", strings.Join(addrs, ",")})
			c.begin(c.nodes[:2]...)
			await(t, "one node to exit", func() error {
				if running := len(c.running()); running != 1 {
					return fmt.Errorf("%d are running", running)
				}
				return nil
			})
			kept := c.running()[0]
			kept.awaitReady()
			c.begin(c.nodes[2]) // it gives way to one that already serves
			for _, n := range others(c.nodes, kept) {
				if code := n.Code(t); code != 2 || !strings.Contains(n.Stderr.String(), "were both recovered") {
					t.Fatalf("%s exited with %d:\n%s", n.ID, code, n.Tail())
				}
			}
			for _, n := range others(c.nodes, kept) {
				n.rejoin("-yes", "-join", kept.HTTP)
				n.start()
			}
			c.members(c.nodes...)
			c.awaitKey("user1", "batman", c.nodes...)
		})
	}
}

func TestSecuredNodeWithDamagedSnapshotRejoinsByItself(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, slices.Concat(fast, []string{"-auto-rejoin", "-snapshot-threshold=10", "-snapshot-interval=100ms", "-trailing-logs=1"})...)
	n := o.nodes[0]
	w := startWriting("user", n)
	w.awaitMore(t, 30)
	awaitCut(t, 1, n) // with its whole log, it would not need a snapshot
	acked := w.stop()
	n.awaitPeers(o.nodes[1:]...)
	n.term()
	states, _ := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*", "state.bin")) // the pattern is valid
	for _, name := range states {
		overwrite(t, name)
	}
	n.start("-secure")
	o.members(o.nodes...)
	o.awaitKeys(acked, n)
	if len(n.setAside()) != 1 {
		t.Errorf("got the folders %q, want one", n.setAside())
	}
}

// The flags name the certificates relative to the node's working directory.
func TestRejoinUsesTheNodesCertificateFiles(t *testing.T) {
	t.Parallel()
	s := newSecuredCluster(t, fast...)
	s.start(t)
	n := s.nodes[0]
	n.awaitPeers(s.nodes[1:]...)
	n.term()
	n.rejoin()
	n.start()
	s.members(s.nodes...)
}

func TestSecuredNonvoterRejoins(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 1, fast...)
	first := o.nodes[0]
	n := o.node("-nonvoter", "-join", first.HTTP, "-join-token-file", o.join)
	n.start()
	first.put("user1", "batman")
	n.awaitPeers(first)
	n.term()
	runIn(t, o.dir, "rejoin", n.Dir).expect(t, 0, "needs a valid join token")

	// A token that was saved, and has become invalid since, does not hide the one in the flags.
	n.rejoin("-join-token-file", o.join)
	saved, err := pinned.Parse(readFile(t, o.join))
	if err != nil {
		t.Fatal(err)
	}
	id, _, _ := credentials.ParseToken(saved.Secret)
	if a := first.ask(http.MethodDelete, fmt.Sprint("/tokens/", id), ""); a.status/100 != 2 {
		t.Fatalf("revoke the token: %v", a)
	}
	o.admit(first, 0)
	n.start()
	o.awaitKey("user1", "batman", n)
}

// The cluster is lost between keyval rejoin and the node's next start.
func TestRecoveryFromDataThatWasSetAside(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, fast...)
	n := o.nodes[0]
	n.put("user1", "batman")
	n.awaitPeers(o.nodes[1:]...)
	n.term()
	folder := n.rejoin()
	kill9(o.nodes[1:]...)
	runIn(t, o.dir, "log", "backup", "-file", "saved", n.Dir).expect(t, 1, folder)
	runIn(t, o.dir, "recover", n.Dir).expect(t, 1, "keyval recover "+folder)
	runIn(t, o.dir, "rejoin", n.Dir).expect(t, 1, "keyval recover "+folder)
	runIn(t, o.dir, "rejoin", folder).expect(t, 1, "files that were set aside")
	if got := succeedsIn(t, o.dir, "log", "verify", n.Dir); !strings.Contains(got.stdout, folder) {
		t.Errorf("log verify: got %+v, want the folder", got)
	}
	keeps := func(why string) {
		t.Helper()
		got := runIn(t, o.dir, "doctor", n.Dir)
		if !strings.Contains(got.stdout, why) || strings.Contains(got.stdout, "then delete") || strings.Contains(got.stdout, "separate disk") {
			t.Errorf("doctor: got %+v, want %q, no advice to delete, and nothing about the log's disk", got, why)
		}
	}
	keeps("the only copy")
	succeedsIn(t, o.dir, "recover", folder)
	keeps("move the folder out of set-aside")
	overwrite(t, n.Dir, "rejoin.json")
	keeps("was interrupted")
	n.Dir = folder
	n.start()
	o.awaitKey("user1", "batman", n)
}
