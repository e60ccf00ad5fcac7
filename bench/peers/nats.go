package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/lab/load"
	"github.com/forkbikash/keyval/bench/peers/internal/servers"
)

// natsKV returns a peer that runs the key-value store of NATS, with a replica on each node. By default, NATS
// acknowledges writes that it has not synced, so this peer sets sync_interval. Its clients share one
// connection to the bucket's leader, like those of etcd.
func natsKV(name, program string) Peer {
	return Peer{Name: name, Start: func(ctx context.Context, dir string, nodes int) (Cluster, error) {
		c := new(natsCluster)
		c.Dir = dir
		if err := c.open(ctx, program, nodes); err != nil {
			return nil, errors.Join(err, c.Close())
		}
		return c, nil
	}}
}

const (
	natsBucket = "bench"
	natsConfig = `server_name: %s
listen: %q
jetstream { store_dir: %q, sync_interval: always }
cluster { name: bench, listen: %q, routes: ["nats://%s"] }
`
)

type natsCluster struct {
	servers.Programs
	addrs []string // for clients, in the order of the nodes
}

func (c *natsCluster) open(ctx context.Context, program string, nodes int) error {
	addrs, err := fleet.FreeAddrs(2 * nodes)
	if err != nil {
		return err
	}
	c.addrs = addrs[:nodes]
	for i, routes := 0, addrs[nodes:]; i < nodes; i++ {
		name := fmt.Sprint("node", i)
		config := fmt.Appendf(nil, natsConfig, name, addrs[i], c.Path(name), routes[i], strings.Join(routes, `", "nats://`))
		if err := os.WriteFile(c.Path(name+".conf"), config, 0o600); err != nil {
			return err
		}
		if err := c.Add(name, program, "-config", c.Path(name+".conf")); err != nil {
			return err
		}
	}
	return c.Await(ctx, "the bucket", 100*time.Millisecond, func(ctx context.Context) error {
		js, err := c.dial(0)
		if err != nil {
			return err
		}
		defer js.Conn().Close()
		ctx, cancel := context.WithTimeout(ctx, time.Second) // without a leader, a request gets no answer
		defer cancel()
		_, err = js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: natsBucket, Replicas: nodes})
		return err
	})
}

func (c *natsCluster) dial(node int) (jetstream.JetStream, error) {
	conn, err := nats.Connect(c.addrs[node])
	if err != nil {
		return nil, err
	}
	return jetstream.New(conn, jetstream.WithDefaultTimeout(opTimeout))
}

// Leader returns the index of the node that leads the bucket.
func (c *natsCluster) Leader(ctx context.Context) (int, error) {
	js, err := c.dial(0)
	if err != nil {
		return 0, err
	}
	defer js.Conn().Close()
	stream, err := js.Stream(ctx, "KV_"+natsBucket)
	if err != nil {
		return 0, err
	}
	i := slices.IndexFunc(c.Nodes, func(n *fleet.Node) bool { return n.ID == stream.CachedInfo().Cluster.Leader })
	if i < 0 {
		return 0, errors.New("the bucket has no leader")
	}
	return i, nil
}

func (c *natsCluster) KillLeader(context.Context) error { return errors.ErrUnsupported }

func (c *natsCluster) Connect(clients int, _ Use) ([]load.Conn, error) {
	leader, err := c.Leader(context.Background())
	if err != nil {
		return nil, err
	}
	js, err := c.dial(leader)
	if err != nil {
		return nil, err
	}
	bucket, err := js.KeyValue(context.Background(), natsBucket)
	if err != nil {
		js.Conn().Close()
		return nil, err
	}
	return slices.Repeat([]load.Conn{natsConn{js.Conn(), bucket}}, clients), nil
}

type natsConn struct {
	conn   *nats.Conn
	bucket jetstream.KeyValue
}

func (c natsConn) Put(ctx context.Context, key string, value []byte) error {
	_, err := c.bucket.Put(ctx, key, value)
	return err
}

// Get fails, because NATS has no linearizable reads.
func (c natsConn) Get(context.Context, string) error { return errors.ErrUnsupported }

func (c natsConn) Close() error {
	c.conn.Close()
	return nil
}
