//go:build long

package clients

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// mustEtcdctl runs a command of etcdctl.
func (c *cluster) mustEtcdctl(t *testing.T, args ...string) {
	t.Helper()
	if out, err := c.etcdctl(t.Context(), append([]string{"--command-timeout=1m", "--dial-timeout=1m"}, args...)...).CombinedOutput(); err != nil {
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
	c.mustEtcdctl(t, "del", "--prefix", "key/1")
	want, revision := c.contents(t)
	c.keyval(t, "settings", "max_key_bytes=777")
	c.mustEtcdctl(t, "role", "add", "ops")
	c.mustEtcdctl(t, "role", "grant-permission", "ops", "--prefix", "read", "key/")
	c.keyval(t, "role", "grant-permission", "-right", "backup", "ops")
	for user, role := range map[string]string{"root": "root", "anna": "ops"} {
		c.mustEtcdctl(t, "user", "add", user+":secret")
		c.mustEtcdctl(t, "user", "grant-role", user, role)
	}
	c.mustEtcdctl(t, "auth", "enable")
	file := filepath.Join(t.TempDir(), "snapshot.db")
	c.mustEtcdctl(t, "--user=anna:secret", "snapshot", "save", file)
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
		to.mustEtcdctl(t, "role", "delete", "ops") // the cluster has users now, so the role is added on its own
		if said := to.keyval(t, "import", "-replace", "-no-save", "-from-etcd", file) + to.keyval(t, "role", "list"); !strings.Contains(said, "skipped 1 token") || !strings.Contains(said, "backup") {
			t.Errorf("a second import says %s", said)
		}
	})

	t.Run("keyval", func(t *testing.T) {
		to := startOnSnapshot(t, keyval(), file)
		to.mustEtcdctl(t, "--user=anna:secret", "snapshot", "save", filepath.Join(t.TempDir(), "again.db")) // needs the right
		to.Client = to.login(t, "root")
		got, at := to.contents(t)
		if equal(t, got); at != revision {
			t.Errorf("it is at revision %d, want %d", at, revision)
		}
		if _, err := to.Put(ctx, strings.Repeat("k", 778), ""); err == nil {
			t.Error("the setting is lost: a key over its limit is accepted")
		}
	})

	t.Run("etcd", func(t *testing.T) {
		etcd := startOnSnapshot(t, harness.NeedEtcd(t), file)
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

// startOnSnapshot starts a program on a snapshot that etcdutl has restored.
func startOnSnapshot(t *testing.T, program, file string) *cluster {
	t.Helper()
	etcdutl := harness.NeedEtcdTool(t, "etcdutl")
	c := configure(t, 1, nil, []string{program})
	args := c.nodes[0].Command
	restore := []string{"snapshot", "restore", file}
	for _, flag := range []string{"--data-dir", "--name", "--initial-cluster", "--initial-advertise-peer-urls"} {
		restore = append(restore, flag, args[slices.Index(args, flag)+1])
	}
	if out, err := exec.CommandContext(t.Context(), etcdutl, restore...).CombinedOutput(); err != nil {
		t.Fatalf("etcdutl: %v\n%s", err, out)
	}
	c.nodes[0].Start(t)
	c.Client = c.newClient(t)
	await(t, "it serves", func(ctx context.Context) error {
		_, err := c.Authenticate(ctx, "root", "secret")
		return err
	})
	return c
}

// login returns a client of a user whose password is "secret".
func (c *cluster) login(t *testing.T, user string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: c.nodes.Endpoints(), Username: user, Password: "secret", Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}
