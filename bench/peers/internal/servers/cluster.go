// Package servers runs the benchmarks' clusters with etcd's flags, which both etcd and keyval accept.
package servers

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// LargeQuota is the flag for the largest quota that etcd recommends.
const LargeQuota = "--quota-backend-bytes=8589934592"

// A Cluster is a running store. Its members are the first of its processes.
type Cluster struct {
	Processes
	Endpoints []string    // the members' client URLs
	TLS       *tls.Config // for clients; nil in plain text
	// Advertise, if it is set, returns the address at which the others reach a member's peer address.
	Advertise func(peer string) (string, error)
}

// Open starts member0 and the following members, and returns when all serve reads. Each gets its own
// flags after the command. Call Kill even if it fails.
func (c *Cluster) Open(ctx context.Context, size int, command ...string) error {
	addrs, err := fleet.FreeAddrs(2 * size)
	if err != nil {
		return err
	}
	var initial []string
	var own [][]string
	for i := range size {
		name, peer, advertised := fmt.Sprint("member", i), addrs[size+i], addrs[size+i]
		if c.Advertise != nil {
			if advertised, err = c.Advertise(peer); err != nil {
				return err
			}
		}
		c.Endpoints = append(c.Endpoints, c.url(addrs[i]))
		initial = append(initial, name+"="+c.url(advertised))
		own = append(own, c.MemberFlags(name, addrs[i], peer, advertised))
	}
	for i := range size {
		args := slices.Concat(command[1:], own[i], []string{"--initial-cluster=" + strings.Join(initial, ",")})
		if err := c.Start(fmt.Sprint("member", i), command[0], args...); err != nil {
			return err
		}
	}
	return c.AwaitAll(ctx)
}

func (c *Cluster) url(addr string) string {
	if c.TLS != nil {
		return "https://" + addr
	}
	return "http://" + addr
}

// Addr returns the client address of member i as HOST:PORT.
func (c *Cluster) Addr(i int) string { return strings.TrimPrefix(c.Endpoints[i], c.url("")) }

// MemberFlags returns the flags for a member's name, directory and addresses.
func (c *Cluster) MemberFlags(name, client, peer, advertised string) []string {
	return []string{
		"--name=" + name, "--data-dir=" + c.Path(name), "--log-level=warn",
		"--listen-client-urls=" + c.url(client), "--advertise-client-urls=" + c.url(client),
		"--listen-peer-urls=" + c.url(peer), "--initial-advertise-peer-urls=" + c.url(advertised),
	}
}

// Dial returns a client that uses the endpoints in turn.
func (c *Cluster) Dial(endpoints []string, options ...grpc.DialOption) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: c.TLS, Logger: zap.NewNop(), DialOptions: options})
}

// AwaitAll calls [Cluster.AwaitMember] for each member.
func (c *Cluster) AwaitAll(ctx context.Context) error {
	for i := range c.Endpoints {
		if err := c.AwaitMember(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// AwaitMember waits until a member serves a linearizable read.
func (c *Cluster) AwaitMember(ctx context.Context, i int) error {
	return c.awaitCall(ctx, "a read at "+c.Endpoints[i], c.Endpoints[i:i+1], func(ctx context.Context, client *clientv3.Client) error {
		_, err := client.Get(ctx, "/registry/health")
		return err
	})
}

// Leader waits for a leader, and returns its index.
func (c *Cluster) Leader(ctx context.Context) (leader int, err error) {
	err = c.awaitCall(ctx, "a leader", c.Endpoints, func(ctx context.Context, client *clientv3.Client) error {
		for i, endpoint := range c.Endpoints {
			if s, err := client.Status(ctx, endpoint); err == nil && s.Leader == s.Header.MemberId {
				leader = i
				return nil
			}
		}
		return errors.New("no member is the leader")
	})
	return leader, err
}

// awaitCall repeats a call until it succeeds.
func (c *Cluster) awaitCall(ctx context.Context, want string, endpoints []string, call func(context.Context, *clientv3.Client) error) error {
	// A member that starts refuses connections, and by default gRPC then backs off for up to two minutes.
	client, err := c.Dial(endpoints, Reconnect(200*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close() //nolint:errcheck // it was only queried
	return c.Await(ctx, want, 50*time.Millisecond, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		return call(ctx, client)
	})
}

// Reconnect makes a client try to reconnect at a fixed interval.
func Reconnect(every time.Duration) grpc.DialOption {
	return grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{BaseDelay: every, Multiplier: 1, MaxDelay: every}, MinConnectTimeout: time.Minute,
	})
}
