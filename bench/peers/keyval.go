package main

import (
	"context"
	"errors"
	"iter"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/apps/keyval/load"
	"github.com/forkbikash/keyval/client"
)

// keyval returns a peer that runs keyval with the given flags. Its clients either use
// plain HTTP, each with its own connection and one request at a time, or share one Go
// client.
func keyval(name, program string, goClient bool, flags ...string) Peer {
	return Peer{Name: name, Start: func(ctx context.Context, dir string, nodes int) (Cluster, error) {
		c, err := fleet.StartCluster(ctx, fleet.Options{
			Program: program, Nodes: nodes, Dir: dir, Flags: append(flags, "-log-level=warn"),
		})
		if err != nil {
			return nil, err
		}
		return &keyvalCluster{Cluster: c, goClient: goClient}, nil
	}}
}

type keyvalCluster struct {
	*fleet.Cluster
	goClient bool
}

func (c *keyvalCluster) KillLeader(ctx context.Context) error {
	i, err := c.Leader(ctx)
	if err == nil {
		c.Kill(i)
	}
	return err
}

func (c *keyvalCluster) Connect(clients int, u Use) ([]load.Conn, error) {
	if !c.goClient {
		h, err := load.NewHTTP(c.Endpoints(), load.HTTPOptions{Consistency: string(u.Reads)})
		if err != nil {
			return nil, err
		}
		return h.Connect(clients), nil
	}
	shared, err := client.New(c.Endpoints(), client.Options{})
	if err != nil {
		return nil, err
	}
	var options []client.ReadOption
	if u.Reads == Linearizable {
		options = append(options, client.Linearizable())
	}
	conns := make([]load.Conn, clients)
	for i := range conns {
		conns[i] = load.Client(shared, options...)
	}
	return conns, nil
}

// Pair implements Cluster. Both clients are Go clients, which send a lone request as plain
// HTTP.
func (c *keyvalCluster) Pair(ctx context.Context) (Pair, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, err
	}
	all := c.Endpoints()
	p := new(keyvalPair)
	if p.leader, err = client.New(all[leader:leader+1], client.Options{}); err != nil {
		return nil, err
	}
	follower := (leader + 1) % len(all)
	p.follower, err = client.New(all[follower:follower+1], client.Options{})
	return p, err
}

type keyvalPair struct{ leader, follower *client.Client }

func (p *keyvalPair) Put(ctx context.Context, key string, value []byte) (uint64, error) {
	w, err := p.leader.Put(ctx, key, value)
	return w.Revision, err
}

func (p *keyvalPair) Get(ctx context.Context, key string, level Level) (uint64, error) {
	option := client.Stale(0)
	if level == Linearizable {
		option = client.Linearizable()
	}
	v, err := p.follower.Get(ctx, key, option)
	if errors.Is(err, client.ErrNotFound) {
		err = nil // not replicated yet
	}
	return v.ModRevision, err
}

func (p *keyvalPair) Watch(ctx context.Context, key string, from uint64) iter.Seq2[uint64, error] {
	return func(yield func(uint64, error) bool) {
		for e, err := range p.follower.Watch(ctx, client.Key(key), client.AfterRevision(from-1)) {
			if !yield(e.ModRevision, err) {
				return
			}
		}
	}
}

func (p *keyvalPair) Close() error {
	p.leader.Close()
	p.follower.Close()
	return nil
}

// byEtcdAPI returns a peer that runs keyval with etcd's clients.
func byEtcdAPI(name, program string, shared bool, flags ...string) Peer {
	servers := keyval(name, program, false, flags...)
	return Peer{Name: name, Start: func(ctx context.Context, dir string, nodes int) (Cluster, error) {
		c, err := servers.Start(ctx, dir, nodes)
		if err != nil {
			return nil, err
		}
		k := c.(*keyvalCluster)
		clients := &etcdCluster{shared: shared}
		for _, url := range k.Endpoints() {
			clients.endpoints = append(clients.endpoints, strings.TrimPrefix(url, "http://"))
		}
		return etcdAPICluster{k, clients}, nil
	}}
}

type etcdAPICluster struct {
	*keyvalCluster
	clients *etcdCluster
}

// Connect implements Cluster.
func (c etcdAPICluster) Connect(clients int, u Use) ([]load.Conn, error) {
	return c.clients.Connect(clients, u)
}

// Pair implements Cluster.
func (c etcdAPICluster) Pair(ctx context.Context) (Pair, error) { return c.clients.Pair(ctx) }
