package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

// A cluster is a running store.
type cluster struct {
	store
	dir     string
	members []fleet.EtcdMember
	running []*fleet.Process
	client  *clientv3.Client // of all members
}

// open starts the members, and returns when all of them serve reads. Call close even if it fails.
func (c *cluster) open(ctx context.Context, parent string, nodes int) (err error) {
	if c.dir, err = os.MkdirTemp(parent, "keyval-failover-"); err != nil {
		return err
	}
	if c.members, err = fleet.EtcdMembers(c.dir, nodes, false); err != nil {
		return err
	}
	c.running = make([]*fleet.Process, nodes)
	var endpoints []string
	for i, m := range c.members {
		if err := c.start(i); err != nil {
			return err
		}
		endpoints = append(endpoints, m.Client)
	}
	if c.client, err = dial(endpoints...); err != nil {
		return err
	}
	return c.awaitAll(ctx)
}

func (c *cluster) close() error {
	if c.client != nil {
		_ = c.client.Close() // its calls have ended
	}
	for _, p := range c.running {
		if p != nil {
			p.Kill()
		}
	}
	return os.RemoveAll(c.dir)
}

func (c *cluster) start(i int) (err error) {
	quota := fmt.Sprint("--quota-backend-bytes=", int64(8<<30))
	m := c.members[i]
	c.running[i], err = fleet.Start(m.Log, c.command[0], slices.Concat(c.command[1:], m.Flags, []string{quota})...)
	return err
}

// restart starts a member that has exited, and waits until it has caught up.
func (c *cluster) restart(ctx context.Context, i int) error {
	if err := c.start(i); err != nil {
		return err
	}
	return c.awaitMember(ctx, i)
}

// dial returns a client that reconnects quickly. With gRPC's default backoff, it might still avoid the
// victim of one fault during the next.
func dial(endpoints ...string) (*clientv3.Client, error) {
	const every = 200 * time.Millisecond
	reconnect := grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{BaseDelay: every, Multiplier: 1, MaxDelay: every}, MinConnectTimeout: time.Minute,
	})
	options := []grpc.DialOption{reconnect, grpc.WithChainUnaryInterceptor(notePeer)}
	return clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop(), DialOptions: options})
}

func (c *cluster) awaitAll(ctx context.Context) error {
	for i := range c.members {
		if err := c.awaitMember(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// awaitMember waits until a member serves a linearizable read.
func (c *cluster) awaitMember(ctx context.Context, i int) error {
	client, err := dial(c.members[i].Client)
	if err != nil {
		return err
	}
	defer client.Close() //nolint:errcheck // it was only queried
	return c.await(ctx, "a read at "+c.members[i].Name, func(ctx context.Context) error {
		_, err := client.Get(ctx, "health")
		return err
	})
}

// leader returns the index of the leader.
func (c *cluster) leader(ctx context.Context) (leader int, err error) {
	err = c.await(ctx, "a leader", func(ctx context.Context) error {
		for i, m := range c.members {
			if s, err := c.client.Status(ctx, m.Client); err == nil && s.Leader == s.Header.MemberId {
				leader = i
				return nil
			}
		}
		return errors.New("no member is the leader")
	})
	return leader, err
}

// fill writes size bytes of random values, and waits until all members have them.
func (c *cluster) fill(ctx context.Context, size int64) error {
	const valueSize, batch = 10_000, 100
	value := make([]byte, valueSize)
	for written := int64(0); written < size; written += valueSize * batch {
		puts := make([]clientv3.Op, batch)
		for i := range puts {
			_, _ = rand.Read(value) // it never fails
			puts[i] = clientv3.OpPut(fmt.Sprintf("data/%d/%d", written, i), string(value))
		}
		err := c.await(ctx, "a write", func(ctx context.Context) error {
			_, err := c.client.Txn(ctx).Then(puts...).Commit()
			return err
		})
		if err != nil {
			return err
		}
	}
	return c.awaitAll(ctx)
}

// awaitTimeout is far more than a busy machine needs.
const awaitTimeout = 5 * time.Minute

// await repeats try until it succeeds. It gives up if a member has exited.
func (c *cluster) await(ctx context.Context, want string, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, callTimeout)
		err := try(attempt)
		if cancel(); err == nil {
			return nil
		}
		if fatal := errors.Join(ctx.Err(), c.exited()); fatal != nil {
			return fmt.Errorf("waiting for %s: %w; last error: %w", want, fatal, err)
		}
		sleep(ctx, 50*time.Millisecond)
	}
}

// exited returns an error with the end of its log if a member has exited.
func (c *cluster) exited() error {
	for i, p := range c.running {
		select {
		case <-p.Exited():
			log, _ := os.ReadFile(c.members[i].Log) // a missing log is an empty one
			return fmt.Errorf("%s has exited: %s", c.members[i].Name, bytes.TrimSpace(log[max(0, len(log)-1000):]))
		default:
		}
	}
	return nil
}

// sleep waits for d, or until ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
