//go:build long

package clients

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// etcdctl runs a command of etcdctl against the cluster's first node.
func (c *cluster) etcdctl(t *testing.T, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), filepath.Join(programs, "etcdctl"), args...)
	cmd.Env = append(os.Environ(), "ETCDCTL_COMMAND_TIMEOUT=1m", "ETCDCTL_DIAL_TIMEOUT=1m", "ETCDCTL_ENDPOINTS="+c.nodes[0].client)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("etcdctl %v: %v\n%s", args, err, out)
	}
}

// A snapshot of keyval is the way back to etcd, and loses nothing on the way into another keyval.
func TestSnapshot(t *testing.T) {
	t.Parallel()
	c, ctx := start(t, 1), t.Context()
	for i := range 60 {
		c.put(t, fmt.Sprint("key/", i%40), strings.Repeat("v", 100*i))
	}
	lease, err := c.Grant(ctx, 3600)
	if err != nil {
		t.Fatal(err)
	}
	c.put(t, "leased", "v", clientv3.WithLease(lease.ID))
	c.etcdctl(t, "del", "--prefix", "key/1")
	want, revision := c.contents(t)
	c.keyval(t, "settings", "max_key_bytes=777")
	c.etcdctl(t, "role", "add", "ops")
	c.etcdctl(t, "role", "grant-permission", "ops", "--prefix", "read", "key/")
	c.keyval(t, "role", "grant-permission", "-right", "backup", "ops")
	for user, role := range map[string]string{"root": "root", "anna": "ops"} {
		c.etcdctl(t, "user", "add", user+":secret")
		c.etcdctl(t, "user", "grant-role", user, role)
	}
	c.etcdctl(t, "auth", "enable")
	file := filepath.Join(t.TempDir(), "snapshot.db")
	c.etcdctl(t, "--user=anna:secret", "snapshot", "save", file)
	equal := func(t *testing.T, got []*mvccpb.KeyValue) {
		t.Helper()
		if !slices.EqualFunc(got, want, func(a, b *mvccpb.KeyValue) bool { return a.String() == b.String() }) {
			t.Errorf("it has %d keys, or others than the %d that were saved", len(got), len(want))
		}
	}

	t.Run("import", func(t *testing.T) {
		to := start(t, 1)
		if said := to.keyval(t, "import", "-from-etcd", file); !strings.Contains(said, "imported 2 users, 1 role and 1 token") {
			t.Errorf("the import says %s", said)
		}
		got, _ := to.contents(t)
		equal(t, got)
		if said := to.keyval(t, "settings") + to.keyval(t, "role", "list"); !strings.Contains(said, "777") || !strings.Contains(said, "backup") {
			t.Errorf("the setting or the right is missing from\n%s", said)
		}
		to.etcdctl(t, "role", "delete", "ops") // the cluster has users now, so the role is added on its own
		if said := to.keyval(t, "import", "-replace", "-from-etcd", file) + to.keyval(t, "role", "list"); !strings.Contains(said, "skipped 1 token") || !strings.Contains(said, "backup") {
			t.Errorf("a second import says %s", said)
		}
	})

	t.Run("etcd", func(t *testing.T) {
		etcd := startOnSnapshot(t, file)
		if _, err := etcd.Get(ctx, "leased"); !errors.Is(err, rpctypes.ErrUserEmpty) {
			t.Errorf("without a password: got %v", err)
		}
		anna := etcd.login(t, "anna")
		if _, err := anna.Get(ctx, "key/2"); err != nil {
			t.Errorf("a key that the role may read: %v", err)
		}
		if _, err := anna.Get(ctx, "leased"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("another key: got %v", err)
		}
		etcd.Client = etcd.login(t, "root")
		got, at := etcd.contents(t)
		if equal(t, got); at != revision {
			t.Errorf("it is at revision %d, want %d", at, revision)
		}
		if l, err := etcd.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys()); err != nil || l.GrantedTTL != 3600 || len(l.Keys) != 1 {
			t.Errorf("the lease is %+v, %v", l, err)
		}
		if _, err := etcd.Get(ctx, "key/1", clientv3.WithRev(revision-1)); !errors.Is(err, rpctypes.ErrCompacted) {
			t.Errorf("an earlier revision: got %v", err)
		}
	})
}

// startOnSnapshot starts a real etcd on the database of a snapshot. That stands in for etcdutl, which
// takes long to build.
func startOnSnapshot(t *testing.T, file string) *cluster {
	t.Helper()
	if os.Getenv(etcdEnv) == "" {
		t.Skipf("%s names no etcd", etcdEnv)
	}
	etcd := configure(t, os.Getenv(etcdEnv), 1, nil)
	args := etcd.nodes[0].args
	dir := filepath.Join(args[slices.Index(args, "--data-dir")+1], "member", "snap")
	data, err := os.ReadFile(file)
	if err == nil {
		err = errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, "db"), data[:len(data)-sha256.Size], 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	etcd.nodes[0].run(t)
	etcd.Client = etcd.newClient(t)
	await(t, "etcd serves", func(ctx context.Context) error {
		_, err := etcd.Authenticate(ctx, "root", "secret")
		return err
	})
	return etcd
}

// login returns a client of a user whose password is "secret".
func (c *cluster) login(t *testing.T, user string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: c.endpoints(), Username: user, Password: "secret", Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}
