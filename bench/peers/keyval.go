package main

import (
	"context"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/lab/load"
	"github.com/forkbikash/keyval/client"
)

// keyval returns a peer that runs keyval with the log store wal. Its clients either use
// plain HTTP, each with its own connection and one request at a time, or share one Go
// client.
func keyval(name, program string, goClient bool) Peer {
	return Peer{Name: name, Start: func(ctx context.Context, dir string, nodes int) (Cluster, error) {
		c, err := fleet.StartCluster(ctx, fleet.Options{
			Program: program, Nodes: nodes, Dir: dir, Flags: []string{"-log-store=wal", "-log-level=warn"},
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

func (c *keyvalCluster) Connect(clients int, _ Use) ([]load.Conn, error) {
	if !c.goClient {
		h, err := load.NewHTTP(c.Endpoints(), load.HTTPOptions{Consistency: "linearizable"})
		if err != nil {
			return nil, err
		}
		return h.Connect(clients), nil
	}
	shared, err := client.New(c.Endpoints(), client.Options{})
	if err != nil {
		return nil, err
	}
	conns := make([]load.Conn, clients)
	for i := range conns {
		conns[i] = load.Client(shared, client.Linearizable())
	}
	return conns, nil
}

// byEtcdAPI returns a peer that runs keyval with etcd's clients.
func byEtcdAPI(name, program string) Peer {
	servers := keyval(name, program, false)
	return Peer{Name: name, Start: func(ctx context.Context, dir string, nodes int) (Cluster, error) {
		c, err := servers.Start(ctx, dir, nodes)
		if err != nil {
			return nil, err
		}
		k := c.(*keyvalCluster)
		clients := new(etcdCluster)
		clients.Nodes = k.Nodes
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
