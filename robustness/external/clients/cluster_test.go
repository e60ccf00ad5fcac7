//go:build long

package clients

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

// patience bounds every wait. Only a hang comes near it.
const patience = 2 * time.Minute

// cluster is a keyval or etcd cluster. Both are started with the same flags.
type cluster struct {
	nodes []*member
	ca    string // the CA file; empty for plain text
	*clientv3.Client
}

type member struct {
	name, client, peer string // the name and the addresses
	program, log       string
	args               []string
	*fleet.Process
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
func startProgram(t *testing.T, program string, nodes int, with *certificates, before ...string) *cluster {
	t.Helper()
	c := configure(t, program, nodes, with, before...)
	c.start(t, "--election-timeout", "3000") // avoids elections on a busy machine
	return c
}

// configure returns the cluster that startProgram starts.
func configure(t *testing.T, program string, nodes int, with *certificates, before ...string) *cluster {
	t.Helper()
	members, err := fleet.EtcdMembers(t.TempDir(), nodes, with != nil)
	if err != nil {
		t.Fatal(err)
	}
	c := new(cluster)
	if with != nil {
		c.ca = with.ca
	}
	for _, m := range members {
		c.nodes = append(c.nodes, &member{
			name: m.Name, client: m.Client, peer: m.Peer, program: program, log: m.Log,
			args: slices.Concat(before, with.flags(), m.Flags, []string{"--strict-reconfig-check=false"}),
		})
	}
	return c
}

// start starts all nodes with additional etcd flags, and returns when they vote.
func (c *cluster) start(t *testing.T, flags ...string) {
	t.Helper()
	for _, m := range c.nodes {
		m.args = append(m.args, flags...)
		m.run(t)
	}
	c.Client = c.newClient(t)
	await(t, "all nodes vote", func(ctx context.Context) error {
		list, err := c.MemberList(ctx)
		if err != nil {
			return err
		}
		for _, m := range list.Members {
			if m.IsLearner {
				return fmt.Errorf("%s is still joining", m.Name)
			}
		}
		if len(list.Members) < len(c.nodes) {
			return fmt.Errorf("only %d have joined", len(list.Members))
		}
		return nil
	})
	c.awaitAll(t)
}

func (m *member) run(t *testing.T) {
	t.Helper()
	p, err := fleet.Start(m.log, m.program, m.args...)
	if err != nil {
		t.Fatal(err)
	}
	m.Process = p
	t.Cleanup(p.Kill)
}

// newClient returns a client of all nodes, which is closed when the test ends.
func (c *cluster) newClient(t *testing.T) *clientv3.Client {
	t.Helper()
	cfg := clientv3.Config{Endpoints: c.endpoints(), Logger: zap.NewNop()}
	if c.ca != "" {
		var err error
		if cfg.TLS, err = (transport.TLSInfo{TrustedCAFile: c.ca}).ClientConfig(); err != nil {
			t.Fatal(err)
		}
	}
	client, err := clientv3.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func (c *cluster) endpoints() []string {
	var all []string
	for _, m := range c.nodes {
		all = append(all, m.client)
	}
	return all
}

// awaitAll waits until every running node knows the leader, and has its final storage version. A new
// etcd cluster serves clients before its members have agreed on that.
func (c *cluster) awaitAll(t *testing.T) {
	t.Helper()
	await(t, "all nodes know the leader", func(ctx context.Context) error {
		for _, m := range c.nodes {
			switch s, err := c.Status(ctx, m.client); {
			case err != nil:
				return fmt.Errorf("%s: %w", m.name, err)
			case s.Leader == 0:
				return fmt.Errorf("%s knows no leader", m.name)
			case s.IsLearner:
				return fmt.Errorf("%s has not learned of its vote", m.name)
			case version.Cluster(s.StorageVersion) != version.Cluster(s.Version):
				return fmt.Errorf("%s still has storage version %q", m.name, s.StorageVersion)
			}
		}
		return nil
	})
}

// put writes a key, and retries while the cluster has no leader or is overloaded.
func (c *cluster) put(t *testing.T, key, value string, options ...clientv3.OpOption) {
	t.Helper()
	await(t, "write "+key, func(ctx context.Context) error {
		_, err := c.Put(ctx, key, value, options...)
		return err
	})
}

// leader returns the current leader.
func (c *cluster) leader(t *testing.T) (leader *member) {
	t.Helper()
	await(t, "a node leads", func(ctx context.Context) error {
		for _, m := range c.nodes {
			if s, err := c.Status(ctx, m.client); err == nil && s.Leader == s.Header.MemberId {
				leader = m
				return nil
			}
		}
		return errors.New("there is no leader")
	})
	return leader
}

// await waits until a condition is true.
func await(t *testing.T, what string, holds func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for {
		once, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := holds(once)
		cancel()
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("not within %s: %s; at last: %v", patience, what, err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}
