package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/apps/keyval/load"
)

// etcd returns a peer that runs etcd with its defaults. Its clients share one connection, like
// goroutines of one program, and connect to the leader, because both are faster.
func etcd(name, program string) Peer {
	return Peer{Name: name, Start: func(ctx context.Context, dir string, nodes int) (Cluster, error) {
		members, err := fleet.EtcdMembers(dir, nodes, false)
		if err != nil {
			return nil, err
		}
		c := new(etcdCluster)
		for _, m := range members {
			p, err := fleet.Start(m.Log, program, m.Flags...)
			if err != nil {
				return nil, errors.Join(err, c.Close())
			}
			c.endpoints, c.nodes = append(c.endpoints, m.Client), append(c.nodes, p)
		}
		if _, err = c.leader(ctx); err != nil {
			err = errors.Join(err, c.Close())
		}
		return c, err
	}}
}

type etcdCluster struct {
	endpoints []string
	nodes     []*fleet.Process
}

func (c *etcdCluster) CPU() (all time.Duration) {
	for _, p := range c.nodes {
		all += p.CPU()
	}
	return all
}

func (c *etcdCluster) Close() error {
	for _, p := range c.nodes {
		p.Kill()
	}
	return nil
}

// startTimeout is far beyond what a busy machine needs.
const startTimeout = time.Minute

// leader waits until a node reports that it is the leader, and returns its index.
func (c *etcdCluster) leader(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	cli, err := clientv3.New(clientv3.Config{Endpoints: c.endpoints, Context: ctx, Logger: zap.NewNop()})
	if err != nil {
		return 0, err
	}
	defer cli.Close() //nolint:errcheck // it was only queried
	for {
		for i, addr := range c.endpoints {
			s, err := cli.Status(ctx, addr)
			if err == nil && s.Leader == s.Header.MemberId {
				return i, nil
			}
		}
		select {
		case <-ctx.Done():
			return 0, fmt.Errorf("etcd has no leader: %w", ctx.Err())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func (c *etcdCluster) KillLeader(ctx context.Context) error {
	i, err := c.leader(ctx)
	if err == nil {
		c.nodes[i].Kill()
	}
	return err
}

func (c *etcdCluster) Connect(clients int, u Use) ([]load.Conn, error) {
	leader, err := c.leader(context.Background())
	if err != nil {
		return nil, err
	}
	// A client uses its endpoints round-robin, and a follower forwards what it cannot
	// serve.
	endpoints := c.endpoints
	if !u.Failover {
		endpoints = []string{c.endpoints[leader]}
	}
	shared, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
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
