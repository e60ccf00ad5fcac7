//go:build long

package clients

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// keyval runs a keyval command against the given cluster.
func (c *cluster) keyval(t *testing.T, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(programs, "keyval"), args...)
	cmd.Env = append(os.Environ(), "HOME="+t.TempDir(), "KEYVAL_ENDPOINTS="+strings.Join(c.endpoints(), ","))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("keyval %v: %v\n%s", args, err, out)
	}
	return string(out)
}

// contents returns all keys at one revision.
func (c *cluster) contents(t *testing.T) (kvs []*mvccpb.KeyValue, revision int64) {
	t.Helper()
	r, err := c.Get(t.Context(), "", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	return r.Kvs, r.Header.Revision
}

// startEtcd starts a real etcd if KEYVAL_TEST_ETCD names one, and otherwise keyval.
func startEtcd(t *testing.T) *cluster {
	t.Helper()
	return startProgram(t, cmp.Or(os.Getenv(etcdEnv), keyval()), 1, nil)
}

// After a migration, clients see the same keys, revisions and leases, and revisions keep
// increasing.
func TestMigrationFromEtcd(t *testing.T) {
	t.Parallel()
	etcd := startEtcd(t)
	ctx := t.Context()
	for i := range 3000 {
		etcd.put(t, fmt.Sprintf("key/%04d", i%2000), string(make([]byte, i)))
	}
	lease, err := etcd.Grant(ctx, 3600)
	if err != nil {
		t.Fatal(err)
	}
	etcd.put(t, "leased\xff\x00", "\xff\x00", clientv3.WithLease(lease.ID))
	if _, err := etcd.Delete(ctx, "key/0", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}

	c := start(t, 3)
	from := "-from-etcd=http://" + etcd.nodes[0].client
	said := c.keyval(t, "import", from)
	if !strings.Contains(said, "imported 1001 keys and 1 lease") || !strings.Contains(said, "equal") {
		t.Errorf("the import says %s", said)
	}
	// Writes in the meantime are picked up by the next import.
	etcd.put(t, "late", "x")
	if said := c.keyval(t, "import", "-dry-run", from); !strings.HasPrefix(said, "would add 1 key, change 0, delete 0 and keep 1001") {
		t.Errorf("what is new is said to be %s", said)
	}
	// The import continues when its cluster loses the leader.
	leader := c.leader(t)
	killed := make(chan struct{})
	go func() {
		leader.Kill()
		close(killed)
	}()
	c.keyval(t, "import", "-replace", from)
	<-killed
	leader.run(t)
	c.awaitAll(t)

	want, before := etcd.contents(t)
	got, revision := c.contents(t)
	if !slices.EqualFunc(got, want, func(a, b *mvccpb.KeyValue) bool { return a.String() == b.String() }) || len(got) != 1002 {
		t.Errorf("it has %d keys, or others than the %d of etcd", len(got), len(want))
	}
	if revision <= before {
		t.Errorf("it is at revision %d, and etcd was at %d", revision, before)
	}
	if l, err := c.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys()); err != nil || l.GrantedTTL != 3600 || len(l.Keys) != 1 {
		t.Errorf("the lease is %+v, %v", l, err)
	}
	// A client that lists in pages passes the revision of the first page.
	if r, err := c.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision), clientv3.WithCountOnly()); err != nil || r.Count != 1002 {
		t.Errorf("at revision %d, it has %+v, %v", revision, r, err)
	}
	// A client that watched etcd is told to list again, instead of silently missing changes.
	if w, ok := <-c.Watch(ctx, "key", clientv3.WithPrefix(), clientv3.WithRev(before+1)); !ok || w.CompactRevision == 0 {
		t.Errorf("a watch goes on with %+v", w)
	}
}
