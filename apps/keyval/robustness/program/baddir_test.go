//go:build long

package program_test

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A member's directory is refused when opened with mismatched settings, and still works for its
// own node afterwards.
func TestDirectoryRejectsMismatchedSettings(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := newCluster(t, store)
		n := c.found()
		n.put("user1", "batman")
		addrs := []string{errorsOnly, "-haddr", freeAddr(t), "-raddr", freeAddr(t)}
		with := func(args ...string) []string { return append(append(addrs[:len(addrs):len(addrs)], args...), n.Dir) }

		run(t, with()...).expect(t, 1, n.Dir, "in use by another keyval")
		n.put("user2", "robin") // the running node is unaffected
		if code := n.term(); code != 0 {
			t.Errorf("it exited with %d", code)
		}

		untouched(t, n.Dir)
		run(t, with("-id=node7")...).expect(t, 1, n.Dir, "-id="+n.ID, "node7")
		for _, other := range durableStores {
			if other != store {
				run(t, with("-log-store="+other)...).expect(t, 1, n.Dir, "-log-store="+store)
			}
		}

		file := filepath.Join(n.Dir, "keyval.json")
		right := marker(t, n.Dir)
		write(t, file, strings.Replace(right, `"format": 1`, `"format": 1000`, 1))
		run(t, with()...).expect(t, 1, file, "format 1000", "upgrade")
		write(t, file, right[:len(right)/2])
		run(t, with()...).expect(t, 1, file, "restore it", "keyval rejoin")
		write(t, file, right)
	})
}

// A refused start leaves nothing behind that prevents the node from starting.
func TestNodeStartsAfterRefusedStart(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := newCluster(t, store)
		n := c.found()
		n.put("user1", "batman")
		kill9(n)
		addrs := []string{errorsOnly, "-haddr", n.HTTP, "-raddr", n.Raft}
		run(t, append(addrs, "-id=node7", n.Dir)...).expect(t, 1, "-id="+n.ID)
		n.start()
		c.awaitKey("user1", "batman", n)

		// Without -id and -log-store, the node uses the stored values.
		kill9(n)
		home := t.TempDir()
		p := launch(t, home, []string{"HOME=" + home}, append(addrs, n.Dir)...)
		n.adopt(p)
		if err := p.awaitServing(t); err != nil {
			t.Fatal(err)
		}
		c.awaitKey("user1", "batman", n)
		if s := n.mustStatus(); s.Node.ID != n.ID || s.LogStore != store {
			t.Errorf("it is %s with the log store %s", s.Node.ID, s.LogStore)
		}
	})
}

func TestRejectsForeignDirectories(t *testing.T) {
	t.Parallel()
	addrs := []string{errorsOnly, "-haddr", freeAddr(t), "-raddr", freeAddr(t)}

	original := t.TempDir() // a directory of keyval's predecessor
	write(t, filepath.Join(original, "raft.db"), "bolt")
	if err := os.Mkdir(filepath.Join(original, "snapshots"), 0o700); err != nil {
		t.Fatal(err)
	}
	other := t.TempDir()
	write(t, filepath.Join(other, "thesis.tex"), "years of work")
	file := filepath.Join(other, "thesis.tex")

	for _, tt := range []struct {
		dir   string
		words []string
	}{
		{original, []string{"original keyval", "another directory", "GET and POST"}},
		{other, []string{"not a keyval data directory", "thesis.tex", "use another directory"}},
		{file, []string{"is a file", "name a directory"}},
	} {
		untouched(t, tt.dir)
		run(t, append(addrs, tt.dir)...).expect(t, 1, append(tt.words, tt.dir)...)
	}
}

// Root can write to every directory, so the test then runs the node as another user.
func TestUnwritableDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	user := unprivileged(t, dir)
	chmod(t, dir, 0o500)
	t.Cleanup(func() { chmod(t, dir, 0o700) }) // so that it can be removed
	untouched(t, dir)
	for _, path := range []string{dir, filepath.Join(dir, "new")} {
		p := launchAs(t, user, binary, "/", []string{"HOME=/"}, errorsOnly, "-haddr", freeAddr(t), "-raddr", freeAddr(t), path)
		p.result(t).expect(t, 1, dir, "permission denied", "another directory")
	}
}

// Every command explains how to fix a data directory or log that its user may not open. None reports it
// as corruption.
func TestDirectoryWithoutPermission(t *testing.T) {
	t.Parallel()
	n := newCluster(t, "").found()
	n.term()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(n.Dir)); err != nil {
		t.Fatal(err)
	}
	user := unprivileged(t, dir)
	serve := []string{errorsOnly, "-haddr", n.HTTP, "-raddr", n.Raft}
	for _, denied := range []string{dir, filepath.Join(dir, "log")} {
		chmod(t, denied, 0)
		for _, command := range [][]string{serve, {"log", "verify"}, {"log", "inspect"}, {"log", "migrate", "-to=pebble"}, {"recover"}} {
			p := launchAs(t, user, binary, "/", []string{"HOME=/"}, append(slices.Clone(command), dir)...)
			p.result(t).expect(t, 1, dir, "permission denied", "the user that runs keyval the owner")
		}
		chmod(t, denied, 0o700)
	}
}

func TestDirectoryOfAnotherClusterIsRefused(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := newCluster(t, store)
		n := c.found()
		n.put("user1", "batman")
		home := newCluster(t, store)
		other := home.found()
		other.put("user1", "superman")
		kill9(other)

		before := marker(t, other.Dir)
		run(t, errorsOnly, "-haddr", other.HTTP, "-raddr", other.Raft, "-join", n.HTTP, other.Dir).
			expect(t, 1, other.Dir, n.mustStatus().ClusterID, "keyval rejoin -join")
		if after := marker(t, other.Dir); after != before {
			t.Errorf("the marker is %s, and was %s", after, before)
		}
		c.members(n)
		c.awaitKey("user1", "batman", n)
		other.start()
		home.awaitKey("user1", "superman", other)
		home.members(other)
	})
}

// A directory without state can switch to another log store. An invalid setting for that store leaves
// the directory unchanged.
func TestInvalidLogStoreLeavesDirectoryUnchanged(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "bolt")
	n := c.node()
	if err := n.launch("-join", freeAddr(t)); err != nil {
		t.Fatal(err)
	}
	await(t, "the marker", func() error {
		_, err := os.Stat(filepath.Join(n.Dir, "log", "raft.db"))
		return err
	})
	if code := n.term(); code != 0 {
		t.Errorf("it exited with %d", code)
	}
	untouched(t, n.Dir)
	run(t, errorsOnly, "-haddr", n.HTTP, "-raddr", n.Raft, "-log-store=wal:segment=bogus", n.Dir).
		expect(t, 2, "segment=bogus")
}

func TestPortInUseLeavesDirectoryUnchanged(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "localhost:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	taken := l.Addr().String()

	dir := t.TempDir()
	runIn(t, dir, errorsOnly, "-haddr", taken, "-raddr", freeAddr(t), "./data").
		expect(t, 1, taken, "address already in use", "-haddr")
	if files := tree(t, dir); len(files) != 0 {
		t.Errorf("a taken HTTP port left %v", files)
	}
	for _, join := range [][]string{nil, {"-join", freeAddr(t)}} {
		args := append([]string{errorsOnly, "-haddr", freeAddr(t), "-raddr", taken}, join...)
		runIn(t, dir, append(args, "./data")...).
			expect(t, 1, taken, "address already in use", "-raddr")
	}
	if files := tree(t, dir); len(files) != 0 {
		t.Errorf("a taken Raft port left %v", files)
	}

	// A member's directory is unchanged, and works once the ports are corrected.
	c := newCluster(t, "")
	n := c.found()
	n.put("user1", "batman")
	if code := n.term(); code != 0 {
		t.Errorf("it exited with %d", code)
	}
	before := marker(t, n.Dir)
	for _, addrs := range [][]string{{"-haddr", taken, "-raddr", n.Raft}, {"-haddr", n.HTTP, "-raddr", taken}} {
		run(t, append(addrs, errorsOnly, n.Dir)...).expect(t, 1, taken)
	}
	if after := marker(t, n.Dir); after != before {
		t.Errorf("the marker is %s, and was %s", after, before)
	}
	n.start()
	c.awaitKey("user1", "batman", n)
}
