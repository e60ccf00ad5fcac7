//go:build long

package clients

import (
	"context"
	"path/filepath"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

const patience = harness.Patience

var await = harness.AwaitCall

// cluster is a keyval or etcd cluster. Both are started with the same flags.
type cluster struct {
	nodes harness.EtcdCluster
	*clientv3.Client
}

// keyval is the program under test.
func keyval() string { return filepath.Join(programs, "etcd") }

// start starts a keyval cluster, and returns when all its nodes respond.
func start(t *testing.T, nodes int) *cluster {
	t.Helper()
	return startProgram(t, keyval(), nodes, nil)
}

// startOn starts a keyval cluster with the named log store.
func startOn(t *testing.T, store string, nodes int) *cluster {
	t.Helper()
	return startProgram(t, filepath.Join(programs, "keyval"), nodes, nil, "-log-store="+store, "etcd")
}

// startProgram starts a keyval or etcd cluster. With certificates, it encrypts all traffic. The last
// arguments precede etcd's flags.
func startProgram(t *testing.T, program string, nodes int, with *harness.Certificates, before ...string) *cluster {
	t.Helper()
	c := configure(t, nodes, with, append([]string{program}, before...))
	c.start(t)
	return c
}

// configure returns a cluster that has not started.
func configure(t *testing.T, nodes int, with *harness.Certificates, command []string, flags ...string) *cluster {
	t.Helper()
	return &cluster{nodes: harness.NewEtcdCluster(t, nodes, with, command, append(flags, "--strict-reconfig-check=false")...)}
}

// start starts all nodes, and connects when they are ready.
func (c *cluster) start(t *testing.T) {
	t.Helper()
	c.nodes.Start(t)
	c.Client = c.newClient(t)
}

// newClient returns a client of all nodes, which is closed when the test ends.
func (c *cluster) newClient(t *testing.T) *clientv3.Client {
	t.Helper()
	cfg := clientv3.Config{Endpoints: c.nodes.Endpoints(), Logger: zap.NewNop()}
	if with := c.nodes[0].Certs; with != nil {
		cfg.TLS = with.Trust
	}
	client, err := clientv3.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// put writes a key, and retries while the cluster has no leader or is overloaded.
func (c *cluster) put(t *testing.T, key, value string, options ...clientv3.OpOption) {
	t.Helper()
	await(t, "write "+key, func(ctx context.Context) error {
		_, err := c.Put(ctx, key, value, options...)
		return err
	})
}
