package main

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/apps/keyval/lab/load"
	"github.com/forkbikash/keyval/bench/peers/internal/servers"
)

// etcd returns a peer that runs etcd with its defaults. Its clients share one connection, like
// goroutines of one program, and connect to the leader, because both are faster.
func etcd(name, program string) Peer {
	return Peer{Name: name, Start: func(ctx context.Context, dir string, nodes int) (Cluster, error) {
		c := new(etcdCluster)
		c.Dir = dir
		if err := c.Open(ctx, nodes, program); err != nil {
			return nil, errors.Join(err, c.Close())
		}
		return c, nil
	}}
}

type etcdCluster struct{ servers.Cluster }

func (c *etcdCluster) KillLeader(ctx context.Context) error {
	i, err := c.Leader(ctx)
	if err == nil {
		c.Nodes[i].Kill()
	}
	return err
}

func (c *etcdCluster) Connect(clients int, u Use) ([]load.Conn, error) {
	leader, err := c.Leader(context.Background())
	if err != nil {
		return nil, err
	}
	// A client uses its endpoints round-robin, and a follower forwards what it cannot
	// serve.
	endpoints := c.Endpoints()
	if !u.Failover {
		endpoints = []string{c.Nodes[leader].Endpoint()}
	}
	shared, err := c.Dial(endpoints)
	if err != nil {
		return nil, err
	}
	conns := make([]load.Conn, clients)
	for i := range conns {
		conns[i] = &etcdConn{shared, i == 0}
	}
	return conns, nil
}

type etcdConn struct {
	client *clientv3.Client
	owner  bool
}

// opTimeout matches the timeout of keyval's clients.
const opTimeout = 5 * time.Second

func (c *etcdConn) Put(ctx context.Context, key string, value []byte) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	_, err := c.client.Put(ctx, key, string(value))
	return kindOf(err)
}

func (c *etcdConn) Get(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	resp, err := c.client.Get(ctx, key)
	if err == nil && len(resp.Kvs) == 0 {
		return errors.New("key not found")
	}
	return kindOf(err)
}

func (c *etcdConn) Close() error {
	if !c.owner {
		return nil
	}
	return c.client.Close()
}

// kindOf strips the details that differ between requests from err.
func kindOf(err error) error {
	if code := status.Code(err); err != nil && code != codes.Unknown {
		return errors.New(code.String())
	}
	return err
}
