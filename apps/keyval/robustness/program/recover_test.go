//go:build long

package program_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	own "github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
)

// With two of five nodes left, one is recovered into a cluster of its own. The other four, a majority
// of the old cluster, restart, exit on their own, and join the new cluster.
func TestRecoveryAfterQuorumLoss(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "wal", 5)
	c.nodes[0].put("user1", "batman")
	c.awaitKey("user1", "batman", c.nodes...)
	old := c.nodes[0].mustStatus().ClusterID
	survivor, rest := c.nodes[1], others(c.nodes, c.nodes[1])
	runIn(t, c.dir, "recover", survivor.Dir).expect(t, 1, "in use by another keyval")
	kill9(survivor)
	runIn(t, c.dir, "recover", survivor.Dir).expect(t, 1, "is not lost")
	kill9(rest...)

	if r := runIn(t, c.dir, "recover", "-dry-run", survivor.Dir); r.code != 0 || !strings.Contains(r.stdout, "Nothing was changed") {
		t.Fatalf("the dry run ended with %d: %s%s", r.code, r.stdout, r.stderr)
	}
	if r := runIn(t, c.dir, "recover", survivor.Dir); r.code != 0 {
		t.Fatalf("it exited with %d: %s", r.code, r.stderr)
	}
	survivor.start()
	survivor.awaitReady()
	c.members(survivor)
	if id := survivor.mustStatus().ClusterID; id == old {
		t.Errorf("the new cluster has the id of the old, %s", id)
	}
	survivor.put("user2", "robin")

	for _, n := range rest {
		if err := n.launch(); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range rest {
		if code := n.Code(t); code != 0 || !strings.Contains(n.Stderr.String(), "was removed from the cluster") {
			t.Errorf("%s came back to the old cluster and ended with %d:\n%s", n.ID, code, n.Tail())
		}
	}
	for _, n := range rest[:2] {
		n.wipe()
		n.start("-join", survivor.HTTP)
	}
	trio := []*node{survivor, rest[0], rest[1]}
	c.members(trio...)
	for i, n := range trio {
		n.put(fmt.Sprint("after-", i), "written")
	}
	for _, key := range []string{"user1", "user2", "after-0", "after-1", "after-2"} {
		value := map[string]string{"user1": "batman", "user2": "robin"}[key]
		if value == "" {
			value = "written"
		}
		c.awaitKey(key, value, trio...)
	}
}

func TestRecoveryFromOpenNonvoter(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	first := c.found()
	n := c.node("-nonvoter", "-join", first.HTTP)
	n.start()
	first.put("user1", "batman")
	c.awaitKey("user1", "batman", n)
	kill9(first, n)
	if got := succeedsIn(t, c.dir, "recover", n.Dir); got.stderr != "" {
		t.Errorf("got the warning %q", got.stderr)
	}
	n.start()
	n.put("user2", "robin")
	c.awaitKey("user1", "batman", n)
	c.members(n, c.join(n))
}

// A cluster that is rebuilt from a backup begins at the time in microseconds. Its fencing tokens would
// fall if a recovery had passed that.
func TestQuickRecoveryDoesNotOvertakeClock(t *testing.T) {
	t.Parallel()
	lost, c := newCluster(t, ""), newCluster(t, "")
	file := filepath.Join(c.dir, "backup")
	succeedsIn(t, c.dir, "backup", "-endpoints", lost.found().HTTP, file)
	n := c.found()
	succeedsIn(t, c.dir, "restore", "-endpoints", n.HTTP, file)
	kill9(n)
	succeedsIn(t, c.dir, "recover", n.Dir)
	var got struct{ Revision int64 }
	if err := json.Unmarshal([]byte(succeedsIn(t, c.dir, "recover", "-dry-run", "-o=json", n.Dir).stdout), &got); err != nil {
		t.Fatal(err)
	}
	if now := time.Now().UnixMicro(); got.Revision == 0 || got.Revision > now+1 {
		t.Errorf("got revision %d, want at most %d", got.Revision, now+1)
	}
}

func TestRecoveryWithoutCAKey(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"-nonvoter", "-nonvoter=false"} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			o := startOwn(t, 1, fast...)
			first := o.nodes[0]
			n := o.node(flag, "-join", first.HTTP, "-join-token-file", o.join)
			n.start()
			n.awaitProgress()
			first.put("user1", "batman")
			o.awaitKey("user1", "batman", n)
			if flag != "-nonvoter" {
				n.awaitAuthorityKey()
			}
			kill9(first, n)

			f := own.Folder(n.security())
			before, key := f.AuthoritiesPEM(), filepath.Join(n.security(), "ca.key")
			if flag != "-nonvoter" {
				if err := os.WriteFile(key, []byte("damaged"), 0o600); err != nil {
					t.Fatal(err)
				}
				runIn(t, o.dir, "recover", n.Dir).expect(t, 1, "is unchanged", "delete ca.key")
				hide(t, key)
			}
			warns := func(flag string, words ...string) {
				t.Helper()
				got := succeedsIn(t, o.dir, "recover", flag, n.Dir).stderr
				for _, want := range append(words, "user root keeps: account") {
					if !strings.Contains(got, want) {
						t.Errorf("recover %s: got %q, want %q", flag, got, want)
					}
				}
			}
			warns("-dry-run", "would create a new CA")
			if f.AuthoritiesPEM() != before {
				t.Fatal("the CA changed before the recovery")
			}
			warns("-o=json", "has a new CA", f.RootToken())

			n.start()
			home := t.TempDir()
			succeedsIn(t, home, "login", "-token-file", f.RootToken(), "https://"+n.HTTP)
			o.login(n)
			o.awaitKey("user1", "batman", n)
			if got := n.ask(http.MethodGet, "/tokens?all=true", ""); got.status != http.StatusOK || strings.Contains(got.body, `"join"`) {
				t.Errorf("got the tokens %v, want no join token of the old CA", got)
			}
			o.admit(n, 0)
			late := o.node("-join", n.HTTP, "-join-token-file", o.join)
			late.start()
			o.members(n, late)
			late.awaitAuthorityKey()
			kill9(n)
			n.start()
			late.put("user2", "robin")
		})
	}
}
