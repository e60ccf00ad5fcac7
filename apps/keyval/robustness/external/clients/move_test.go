//go:build long

package clients

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// keyval runs a keyval command against the given cluster.
func (c *cluster) keyval(t *testing.T, args ...string) string {
	t.Helper()
	out, err := c.tryKeyval(t, args...)
	if err != nil {
		t.Fatalf("keyval %v: %v\n%s", args, err, out)
	}
	return out
}

// tryKeyval is like keyval, for a command that may fail.
func (c *cluster) tryKeyval(t *testing.T, args ...string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(programs, "keyval"), args...)
	cmd.Env = harness.Env("HOME="+t.TempDir(), "KEYVAL_ENDPOINTS="+strings.Join(c.nodes.Endpoints(), ","))
	out, err := cmd.CombinedOutput()
	return string(out), err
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

// etcdOrKeyval returns a real etcd if there is one, and otherwise keyval.
func etcdOrKeyval() string {
	if etcd, err := harness.FindEtcd(); err == nil {
		return etcd
	}
	return keyval()
}

func startEtcd(t *testing.T) *cluster {
	t.Helper()
	return startProgram(t, etcdOrKeyval(), 1, nil)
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
	from := "-from-etcd=http://" + etcd.nodes[0].HTTP
	said := c.keyval(t, "import", from)
	if !strings.Contains(said, "imported 1001 keys and 1 lease") || !strings.Contains(said, "equal") {
		t.Errorf("the import says %s", said)
	}
	// Writes in the meantime are picked up by the next import.
	etcd.put(t, "late", "x")
	if said := c.keyval(t, "import", "-dry-run", from); !strings.Contains(said, "would add 1 key, change 0, delete 0 and keep 1001") ||
		!strings.Contains(said, "has 1001 keys, so this import needs -replace") {
		t.Errorf("what is new is said to be %s", said)
	}
	// The import continues when its cluster loses the leader.
	leader := c.nodes.Leader(t)
	killed := make(chan struct{})
	go func() {
		leader.Kill()
		close(killed)
	}()
	c.keyval(t, "import", "-replace", "-no-save", from)
	<-killed
	leader.Start(t)
	c.nodes.AwaitReady(t)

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

// A merge overwrites the keys that etcd has too, keeps the others, and skips keys with a lease.
func TestMergeFromEtcd(t *testing.T) {
	t.Parallel()
	etcd, c := startEtcd(t), start(t, 1)
	lease, err := etcd.Grant(t.Context(), 3600)
	if err != nil {
		t.Fatal(err)
	}
	etcd.put(t, "leased", "etcd", clientv3.WithLease(lease.ID))
	etcd.put(t, "kept", "etcd", clientv3.WithLease(lease.ID))
	etcd.put(t, "added", "etcd")
	etcd.put(t, "changed", "etcd")
	c.put(t, "changed", "keyval")
	c.put(t, "kept", "keyval")
	c.put(t, "own", "keyval")
	if lease, err = c.Grant(t.Context(), 3600); err != nil {
		t.Fatal(err)
	}
	etcd.put(t, "unleased", "same")
	c.put(t, "unleased", "same", clientv3.WithLease(lease.ID)) // losing the lease is a change

	from := "-from-etcd=http://" + etcd.nodes[0].HTTP
	const want = "would add 1 key, change 2 and keep 2;"
	if got := c.keyval(t, "import", "-merge", "-dry-run", from); !strings.Contains(got, want) {
		t.Errorf("dry run printed %q, want %q", got, want)
	}
	c.checkValues(t, "changed=keyval", "kept=keyval", "own=keyval", "unleased=same")
	c.keyval(t, "import", "-merge", from)
	c.checkValues(t, "added=etcd", "changed=etcd", "kept=keyval", "own=keyval", "unleased=same")
}

// At a quota, a merge stops and reports how many keys it has stored. An atomic import whose compressed
// upload fits succeeds, with warnings.
func TestMigrationOverQuota(t *testing.T) {
	t.Parallel()
	etcd, c := startEtcd(t), start(t, 1)
	for i := range 400 { // several batches
		etcd.put(t, fmt.Sprintf("key/%03d", i), strings.Repeat("v", 1000))
	}
	c.keyval(t, "settings", "quota_bytes=350000")
	c.keyval(t, "quota", "set", "-keys", "200", "key/", "1MiB")

	from := "-from-etcd=http://" + etcd.nodes[0].HTTP
	got, err := c.tryKeyval(t, "import", "-merge", from)
	stored, _ := c.contents(t)
	want := fmt.Sprintf("; %d keys stored so far", len(stored))
	if err == nil || len(stored) == 0 || !strings.Contains(got, want) || strings.Contains(got, "nothing was changed") {
		t.Errorf("merge = %q, %v; want a failure after some keys, with %q", got, err, want)
	}

	got = c.keyval(t, "import", "-replace", "-no-save", from)
	for _, want := range []string{"imported 400 keys", "but quota_bytes is 350000", `prefix "key/" exceed its quota`} {
		if !strings.Contains(got, want) {
			t.Errorf("import printed %q, want %q", got, want)
		}
	}
}

// An import reads from an etcd that requires a client certificate and a password.
func TestMigrationFromSecuredEtcd(t *testing.T) {
	t.Parallel()
	files := harness.NewCertificates(t)
	etcd := startProgram(t, etcdOrKeyval(), 1, files)
	etcd.put(t, "key", "value")
	etcd.mustEtcdctl(t, "--cacert", files.CA, "user", "add", "root:secret")
	etcd.mustEtcdctl(t, "--cacert", files.CA, "user", "grant-role", "root", "root")
	etcd.mustEtcdctl(t, "--cacert", files.CA, "auth", "enable")
	// Require certificates only now, since the clients above have none.
	m := etcd.nodes[0]
	m.Kill()
	m.Command = append(m.Command, "--client-cert-auth", "--trusted-ca-file", files.CA)
	m.Start(t)
	await(t, "etcd has restarted", func(ctx context.Context) error {
		return etcd.etcdctl(ctx, "--command-timeout=1m", "--dial-timeout=1m", "--user=root:secret",
			"--cacert", files.CA, "--cert", files.Cert, "--key", files.Key, "get", "key").Run()
	})

	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("secret\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := start(t, 1)
	c.keyval(t, "import", "-from-etcd=https://"+m.HTTP,
		"-from-ca", files.CA, "-from-cert", files.Cert, "-from-key", files.Key,
		"-from-user", "root", "-from-password-file", password)
	c.checkValues(t, "key=value")
}

// checkValues compares the cluster's contents with want, a sorted list of key=value pairs.
func (c *cluster) checkValues(t *testing.T, want ...string) {
	t.Helper()
	kvs, _ := c.contents(t)
	var got []string
	for _, kv := range kvs {
		got = append(got, fmt.Sprintf("%s=%s", kv.Key, kv.Value))
	}
	if !slices.Equal(got, want) {
		t.Errorf("cluster has %q, want %q", got, want)
	}
}
