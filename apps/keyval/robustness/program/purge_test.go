//go:build long

package program_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/forkbikash/keyval/client/api"
)

// filesWith returns the node's files that contain text, including in the compressed blocks of a
// snapshot.
func (n *node) filesWith(text string) (found []string) {
	decoder, err := zstd.NewReader(nil)
	if err != nil {
		n.c.t.Fatal(err)
	}
	defer decoder.Close()
	const frameMagic = "\x28\xb5\x2f\xfd"
	_ = filepath.WalkDir(n.Dir, func(path string, _ fs.DirEntry, _ error) error { // files come and go
		b, _ := os.ReadFile(path)
		has := bytes.Contains(b, []byte(text))
		for _, frame := range bytes.Split(b, []byte(frameMagic))[1:] {
			raw, _ := decoder.DecodeAll(append([]byte(frameMagic), frame...), nil) // other bytes follow the frame
			has = has || bytes.Contains(raw, []byte(text))
		}
		if has {
			found = append(found, strings.TrimPrefix(path, n.Dir))
		}
		return nil
	})
	return found
}

// awaitPurged waits until the node has applied index and has no purge pending.
func (n *node) awaitPurged(index uint64) {
	await(n.c.t, "the purge on "+n.ID, func() error {
		s, err := n.status()
		if err == nil && (s.AppliedIndex < index || s.PurgePending) {
			err = fmt.Errorf("it has applied %d of %d, and pending is %v", s.AppliedIndex, index, s.PurgePending)
		}
		return err
	})
}

// After a purge under writes, no file contains the secret. That includes a member that was down and had
// its log migrated, one that was killed during the purge, and a shadow log store.
func TestPurgeRemovesSecretFromAllFiles(t *testing.T) {
	t.Parallel()
	for i, store := range durableStores {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			purgeLeavesNoFile(t, store, durableStores[(i+1)%len(durableStores)])
		})
	}
}

func purgeLeavesNoFile(t *testing.T, store, other string) {
	flags := []string{"-shadow-log-store=" + other, "-snapshot-interval=50ms", "-snapshot-threshold=50"}
	c := startCluster(t, store, 3, append(flags, fast...)...)
	leader, secret := c.leader(), rand.Text()
	down, killed := others(c.nodes, leader)[0], others(c.nodes, leader)[1]
	leader.put("password", strings.Repeat(secret, 20)) // so that it is compressed
	leader.put("password", "changed")
	w := startWriting("key", leader, killed)
	for _, n := range c.nodes {
		await(t, "the secret in a snapshot of "+n.ID, func() error {
			if found := n.filesWith(secret); !slices.ContainsFunc(found, func(f string) bool { return strings.HasSuffix(f, "state.bin") }) {
				return fmt.Errorf("it is only in %v", found)
			}
			return nil
		})
	}
	kill9(down)
	succeeds(t, "migrate", "-to", other, down.Dir)
	succeeds(t, "migrate", "-to", store, down.Dir)

	await(t, "the purge", func() error {
		a, err := leader.do(http.MethodDelete, "/history?key=password", "")
		return errors.Join(err, a.is(http.StatusOK, ""))
	})
	kill9(killed)
	c.startAll(killed, down)
	// A node that has just restarted may lead before it has applied the purge. A linearizable read waits for that.
	await(t, "a read after the purge", func() error { return leader.getJSON("/keys?limit=1", new(api.Keys)) })
	s := leader.mustStatus()
	for _, n := range c.nodes {
		n.awaitPurged(s.AppliedIndex)
		if found := n.filesWith(secret); len(found) > 0 {
			t.Errorf("%s still has the secret in %v", n.ID, found)
		}
	}
	w.awaitMore(t, 20)
	acked := w.stop()

	kill9(c.nodes...)
	succeeds(t, "verify", leader.Dir)
	succeeds(t, "migrate", "-to", other, down.Dir)
	succeeds(t, "migrate", "-to", store, down.Dir)
	c.startAll(c.nodes...)
	acked["password"] = "changed"
	c.awaitKeys(acked, c.nodes...)
	c.awaitSameState()
	for _, n := range c.nodes {
		if s, err := n.status(); err != nil || s.PurgePending || strings.Contains(n.Stderr.String(), "purge") {
			t.Errorf("%s repeats a finished purge: %v\n%s", n.ID, err, n.Tail())
		}
	}

	// The command waits for the running members, and names the other.
	leader = c.leader()
	leader.put("password", secret)
	leader.put("password", "changed again")
	down = others(c.nodes, leader)[0]
	kill9(down)
	r := run(t, "purge", "-yes", "-endpoints", leader.HTTP, "password")
	if r.code != 0 || !strings.Contains(r.stderr, down.ID+" (") {
		t.Errorf("keyval purge ended with %d, and does not name %s:\n%s", r.code, down.ID, r.stderr)
	}
	for _, n := range others(c.nodes, down) {
		if found := n.filesWith(secret); len(found) > 0 && !strings.Contains(r.stderr, n.ID+" (") {
			t.Errorf("keyval purge does not name %s, which has the secret in %v:\n%s", n.ID, found, r.stderr)
		}
	}
}
