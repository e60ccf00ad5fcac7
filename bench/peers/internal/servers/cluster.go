// Package servers runs the benchmarks' clusters with etcd's flags, which both etcd and keyval accept.
package servers

import (
	"context"
	"crypto/tls"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// LargeQuota is the flag for the largest quota that etcd recommends.
const LargeQuota = "--quota-backend-bytes=8589934592"

// Quiet is the flag with which a member logs only warnings and errors.
const Quiet = "--log-level=warn"

// A Cluster is a running store.
type Cluster struct {
	Programs
	TLS *tls.Config // for clients; nil in plain text
	// Advertise, if it is set, returns the address at which the others reach a member's peer address.
	Advertise func(peer string) (string, error)
}

// Open starts member0 and the following members, and returns when all serve reads. Each gets its own
// flags after the command. Call KillAll even if it fails.
func (c *Cluster) Open(ctx context.Context, size int, command ...string) error {
	for i := range size {
		if err := c.addMember(fmt.Sprint("member", i)); err != nil {
			return err
		}
	}
	c.Configure(command, Quiet)
	if err := c.Start(ctx); err != nil {
		return err
	}
	return c.AwaitAll(ctx)
}

// addMember adds a node without a command.
func (c *Cluster) addMember(name string) error {
	addrs, err := fleet.FreeAddrs(2)
	if err != nil {
		return err
	}
	n := &fleet.Node{ID: name, Dir: c.Path(name), HTTP: addrs[0], Raft: addrs[1], Etcd: true, HTTPS: c.TLS != nil}
	n.Access.TLS = c.TLS
	if c.Advertise != nil {
		if n.AdvertisedRaft, err = c.Advertise(n.Raft); err != nil {
			return err
		}
	}
	c.Nodes = append(c.Nodes, n)
	return nil
}

// Dial returns a client that uses the endpoints in turn.
func (c *Cluster) Dial(endpoints []string, options ...grpc.DialOption) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: c.TLS, Logger: zap.NewNop(), DialOptions: options})
}

// AwaitAll calls [Cluster.AwaitMember] for each member.
func (c *Cluster) AwaitAll(ctx context.Context) error {
	for i := range c.Nodes {
		if err := c.AwaitMember(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// AwaitMember waits until a member serves a linearizable read.
func (c *Cluster) AwaitMember(ctx context.Context, i int) error {
	endpoint := c.Nodes[i].Endpoint()
	// A member that starts refuses connections, and by default gRPC then backs off for up to two minutes.
	client, err := c.Dial([]string{endpoint}, Reconnect(200*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close() //nolint:errcheck // it was only queried
	return c.Await(ctx, "a read at "+endpoint, 50*time.Millisecond, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_, err := client.Get(ctx, "/registry/health")
		return err
	})
}

// Reconnect makes a client try to reconnect at a fixed interval.
func Reconnect(every time.Duration) grpc.DialOption {
	return grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{BaseDelay: every, Multiplier: 1, MaxDelay: every}, MinConnectTimeout: time.Minute,
	})
}
