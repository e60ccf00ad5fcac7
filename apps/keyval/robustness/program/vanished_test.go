//go:build long

package program_test

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// vanish moves a running node's data directory away at once, and deletes it.
func (n *node) vanish() {
	n.c.t.Helper()
	if err := errors.Join(os.Rename(n.Dir, n.Dir+".gone"), os.RemoveAll(n.Dir+".gone")); err != nil {
		n.c.t.Fatal(err)
	}
}

// advisedBackup waits until the node reports that its directory has vanished, and returns the arguments
// of the command that it advises.
func (n *node) advisedBackup(file string) []string {
	n.c.t.Helper()
	n.awaitLogged("data directory has vanished (/")
	_, advice, _ := strings.Cut(n.Stderr.String(), "so run keyval ")
	command, _, found := strings.Cut(advice, " FILE before this process stops")
	if !found {
		n.c.t.Fatalf("%s does not say how to take a backup:\n%s", n.ID, n.Tail())
	}
	return append(strings.Fields(command), file)
}

// The majority continues without a leader whose directory has vanished. When the others vanish too, no
// write is acknowledged, and their memory yields all that were.
func TestDirectoriesVanish(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3, fast...)
		first := c.leader()
		rest, file := others(c.nodes, first), filepath.Join(c.dir, "backup")
		w := startWriting("key", c.nodes...)
		w.awaitMore(t, 50)
		first.vanish()
		first.advisedBackup(file)
		w.awaitMore(t, 50)
		first.awaitAnswer(http.MethodGet, "/readyz", "", http.StatusServiceUnavailable, "data_directory")
		first.awaitAnswer(http.MethodGet, "/metrics", "", http.StatusOK, `keyval_ready{check="data_directory"} 0`)
		for command, want := range map[string]string{"doctor": "(directory-vanished)", "status": "keyval backup -stale"} {
			if got := run(t, command, "-endpoints", rest[0].HTTP+","+first.HTTP); !strings.Contains(got.stdout+got.stderr, want) {
				t.Errorf("%s: got %+v, want %q", command, got, want)
			}
		}

		acked := w.stop()
		c.awaitKeys(acked, rest...)
		rest[0].vanish()
		for _, n := range c.nodes {
			if n.tryPut("lost", "v") == nil {
				t.Errorf("%s acknowledged a write that only one disk has", n.ID)
			}
		}
		if got := run(t, rest[0].advisedBackup(file)...); got.code != 0 {
			t.Fatalf("the advised backup: got %+v", got)
		}
		for _, n := range []*node{first, rest[0]} {
			if code := n.term(); code != 0 {
				t.Errorf("%s: got the exit code %d, want 0:\n%s", n.ID, code, n.Tail())
			}
			if _, err := os.Stat(n.Dir); err == nil {
				t.Errorf("%s has created its directory again", n.ID)
			}
		}
		rebuilt := startCluster(t, store, 1)
		if got := run(t, "restore", "-endpoints", rebuilt.nodes[0].HTTP, file); got.code != 0 {
			t.Fatalf("restore: got %+v", got)
		}
		rebuilt.awaitKeys(acked, rebuilt.nodes...)
	})
}

// An idle node notices too. Its certificates are gone with the directory, and the backup still works.
func TestSecuredDirectoryVanishes(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 1)
	n := o.nodes[0]
	o.logIn(n)
	n.put("k", "v")
	n.vanish()
	backup := n.advisedBackup(filepath.Join(o.dir, "backup"))
	o.does(0, "1 key", backup...)
	if got := run(t, backup...); got.code == 0 {
		t.Errorf("the backup without a login: got %+v", got)
	}
	o.does(1, "data directory has vanished", "put", "-timeout=1s", "k", "lost")
}

// A directory that was only moved is intact, and the node starts once it is back.
func TestMovedMemberFolderIsPutBack(t *testing.T) {
	t.Parallel()
	c := etcdCluster(t, "wal", "http")
	n := c.foundAlone()
	n.put("k", "v")
	member := filepath.Join(n.Dir, "member")
	if err := os.Rename(member, member+".old"); err != nil {
		t.Fatal(err)
	}
	if n.tryPut("lost", "v") == nil {
		t.Error("a write was acknowledged without a directory")
	}
	n.advisedBackup("")
	n.term()
	if err := os.Rename(member+".old", member); err != nil {
		t.Fatal(err)
	}
	n.start()
	c.awaitKey("k", "v", n)
}

// A login needs a leader, so the backup takes the password itself.
func TestVanishedNodeIsSavedWithPassword(t *testing.T) {
	t.Parallel()
	c := etcdCluster(t, "wal", "http")
	n := c.foundAlone()
	n.put("k", "v")
	n.addRoot("garbage")
	n.awaitAnswer(http.MethodPost, authEnable, "{}", http.StatusOK, "")
	overwrite(t, c.dir, "password")
	n.vanish()
	backup := n.advisedBackup("backup")
	runIn(t, c.dir, backup...).expect(t, 2, "-user NAME")
	runIn(t, c.dir, append(backup, "-user=nobody", "-password-file=password")...).expect(t, 2, "password is wrong")
	if got := succeedsIn(t, c.dir, append(backup, "-user=root", "-password-file=password")...); !strings.Contains(got.stdout, "1 key") {
		t.Errorf("got %+v, want a backup with the key", got)
	}
}

// The cluster continues without the node and removes it, and is then lost too. The test waits out the 30
// seconds for which any node trusts its permissions.
func TestVanishedNodeBecomesLastCopy(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, fast...)
	n, rest := o.nodes[2], o.nodes[:2]
	o.logIn(rest[0])
	rest[0].put("k", "v")
	o.awaitKey("k", "v", n)
	n.vanish()
	backup := append(n.advisedBackup(filepath.Join(o.dir, "backup")), "-timeout=1s")
	o.does(0, "removed", "members", "remove", "-endpoints", rest[0].HTTP, n.ID)
	time.Sleep(30 * time.Second)
	o.does(1, "ask another node", backup...)

	kill9(rest...)
	n.awaitAnswer(http.MethodGet, "/backup?consistency=stale", "", http.StatusOK, "")
	o.does(0, "1 key", backup...)
	o.does(1, "ask another node", "get", "-consistency=stale", "-timeout=1s", "-endpoints", n.HTTP, "k")
	if got := run(t, backup...); got.code == 0 {
		t.Errorf("the backup without a login: got %+v", got)
	}
}
