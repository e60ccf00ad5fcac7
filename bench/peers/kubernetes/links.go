package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/forkbikash/keyval/bench/peers/internal/servers"
	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/rafttransport/slowlink"
)

// These are the cases of degradedBenchmark with slow links. keyval's leader dials its followers, and
// etcd's followers dial their leader, so a case that compares them slows the links to all members.

func (c *cluster) setLinks(to slowlink.Config) {
	for _, l := range c.links {
		l.Set(to)
	}
}

// linkBytes returns how much has crossed the links.
func (c *cluster) linkBytes() (n int64) {
	for _, l := range c.links {
		n += l.Stats().Bytes
	}
	return n
}

// putRandom writes n values of the given size, which cannot be compressed.
func putRandom(ctx context.Context, client *clientv3.Client, n, size int) error {
	value := make([]byte, size)
	for i := range n {
		_, _ = rand.Read(value) // which never fails
		if _, err := client.Put(ctx, fmt.Sprint("data/", i), string(value)); err != nil {
			return err
		}
	}
	return nil
}

// revisionOf returns the revision of the member's own state.
func revisionOf(ctx context.Context, member *clientv3.Client) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	got, err := member.Get(ctx, "none", clientv3.WithSerializable())
	if err != nil {
		return 0, err
	}
	return got.Header.Revision, nil
}

// rejoin starts the killed member i, and returns how long it takes to reach the revision that goal
// returns.
func (c *cluster) rejoin(ctx context.Context, i int, goal func() int64) (time.Duration, error) {
	began := time.Now()
	if err := c.Nodes[i].Start(); err != nil {
		return 0, err
	}
	err := c.Await(ctx, "the member to catch up", 50*time.Millisecond, func(ctx context.Context) error {
		member, err := c.Dial(c.Endpoints()[i : i+1]) // a new one, since gRPC backs off after a refused connection
		if err != nil {
			return err
		}
		defer member.Close() //nolint:errcheck // it was only queried
		if got, err := revisionOf(ctx, member); err != nil || got < goal() {
			return errors.Join(err, fmt.Errorf("it is at revision %d of %d", got, goal()))
		}
		return nil
	})
	return time.Since(began), err
}

// catchUp measures how much of a link a member uses that has missed values of 1 MiB. The time
// includes its start.
func catchUp(mebibytes int, mbit int64) func(context.Context, store) ([]figure, error) {
	return func(ctx context.Context, s store) (figures []figure, err error) {
		s.linked = true
		err = s.with(ctx, func(c *cluster) error {
			client, _, follower, err := c.roles(ctx)
			if err != nil {
				return err
			}
			c.Nodes[follower].Kill()
			if err := putRandom(ctx, client, mebibytes, 1<<20); err != nil {
				return err
			}
			goal, err := revisionOf(ctx, client)
			if err != nil {
				return err
			}
			rate := mbit * 125_000
			c.setLinks(slowlink.Config{BytesPerSecond: rate})
			took, err := c.rejoin(ctx, follower, func() int64 { return goal })
			figures = []figure{{100 * float64(mebibytes<<20) / took.Seconds() / float64(rate), "%-of-link", "% of the link's rate"}}
			return err
		})
		return figures, err
	}
}

// snapshotDuringWrites measures what a member costs that needs a snapshot while the leader compacts
// its log. Both stores keep 200 entries, so that it takes seconds.
func snapshotDuringWrites(ctx context.Context, s store) (figures []figure, err error) {
	const values, size = 300, 100_000
	s.linked, s.flags = true, []string{"--snapshot-count=100", "--snapshot-catchup-entries=200"}
	s.keyvalFlags = []string{"-snapshot-interval=2s", "-trailing-logs=200"}
	err = s.with(ctx, func(c *cluster) error {
		client, _, follower, err := c.roles(ctx)
		if err != nil {
			return err
		}
		c.Nodes[follower].Kill()
		if err := putRandom(ctx, client, values, size); err != nil {
			return err
		}
		var newest atomic.Int64
		writing, stop := context.WithCancel(ctx)
		var writer sync.WaitGroup
		defer writer.Wait()
		defer stop()
		writer.Go(func() {
			for tick.Sleep(writing, 20*time.Millisecond) {
				if put, err := client.Put(writing, "counter", ""); err == nil {
					newest.Store(put.Header.Revision)
				}
			}
		})
		if !tick.Sleep(ctx, 12*time.Second) {
			return ctx.Err()
		}
		c.setLinks(slowlink.Config{BytesPerSecond: 2_000_000})
		before := c.linkBytes()
		took, err := c.rejoin(ctx, follower, func() int64 { return newest.Load() - 20 })
		figures = []figure{
			{float64(c.linkBytes()-before) / (values * size), "snapshots", "sent, in snapshots"},
			{took.Seconds(), "s", "until it has caught up, s"},
		}
		return err
	})
	return figures, err
}

// putAtRate writes at random times for d, and returns the latencies. No write waits for another.
func putAtRate(ctx context.Context, client *clientv3.Client, rate int, d time.Duration) (*latencies, error) {
	return atRate(ctx, rate, d, func(ctx context.Context, i int) error {
		_, err := client.Put(ctx, fmt.Sprint("key/", i%1000), "value")
		return err
	})
}

func farQuorum(ctx context.Context, s store) (figures []figure, err error) {
	s.linked = true
	err = s.with(ctx, func(c *cluster) error {
		client, _, _, err := c.roles(ctx)
		if err != nil {
			return err
		}
		c.setLinks(slowlink.Config{Delay: 50 * time.Millisecond})
		if _, err := putAtRate(ctx, client, 10, 3*time.Second); err != nil { // a warm-up
			return err
		}
		for _, rate := range []int{100, 2000} {
			took, err := putAtRate(ctx, client, rate, 6*time.Second)
			if err != nil {
				return err
			}
			figures = append(figures, figure{ms(took.percentile(50)), fmt.Sprint("p50-ms-at-", rate), fmt.Sprintf("p50 at %d writes/s, ms", rate)})
		}
		return nil
	})
	return figures, err
}

// farNonvoter measures how long a distant member takes to reach the leader's revision: the median of
// the samples from the 15th second of a load to its end. The cluster has one voter, because
// the link to the leader is slow too.
func farNonvoter(ctx context.Context, s store) (figures []figure, err error) {
	s.linked, s.alone = true, true
	err = s.with(ctx, func(c *cluster) error {
		client, _, _, err := c.roles(ctx)
		if err != nil {
			return err
		}
		far, err := c.addNonvoter(ctx, s, client)
		if err != nil {
			return err
		}
		awaitFar := func() error {
			goal, err := revisionOf(ctx, client)
			if err != nil {
				return err
			}
			return c.Await(ctx, "the non-voter to catch up", time.Millisecond, func(ctx context.Context) error {
				if got, err := revisionOf(ctx, far); err != nil || got < goal {
					return errors.Join(err, fmt.Errorf("it is at revision %d of %d", got, goal))
				}
				return nil
			})
		}
		if err := awaitFar(); err != nil {
			return err
		}
		c.setLinks(slowlink.Config{Delay: 125 * time.Millisecond})
		written := make(chan error, 1)
		go func() {
			_, err := putAtRate(ctx, client, 1000, 18*time.Second)
			written <- err
		}()
		var lags latencies
		tick.Sleep(ctx, 15*time.Second)
		for err = ctx.Err(); err == nil && len(written) == 0; {
			began := time.Now()
			err = awaitFar()
			lags.add(time.Since(began))
		}
		figures = []figure{{ms(lags.percentile(50)), "ms-behind", "behind after 15 s, ms"}}
		return errors.Join(err, <-written)
	})
	return figures, err
}

// addNonvoter starts a non-voter behind a link, and returns its client.
func (c *cluster) addNonvoter(ctx context.Context, s store, leader *clientv3.Client) (*clientv3.Client, error) {
	n, err := c.NewMember("far")
	if err != nil {
		return nil, err
	}
	n.Etcd = s.isEtcd()
	flags := []string{"-join", c.Nodes[0].Endpoint(), "-nonvoter"}
	if s.isEtcd() {
		if _, err := leader.MemberAddAsLearner(ctx, []string{n.URL(n.AdvertisedRaft)}); err != nil {
			return nil, err
		}
		flags = append(c.BootstrapFlags(), servers.Quiet, "--initial-cluster-state=existing")
	}
	n.Command = append([]string{s.command[0]}, n.Args(flags...)...)
	if err := n.Start(); err != nil {
		return nil, err
	}
	return c.connect(n.HTTP)
}

// lateLink counts the outdated values that a follower returns despite max_stale, which etcd lacks.
func lateLink(ctx context.Context, s store) (figures []figure, err error) {
	if s.isEtcd() {
		return nil, nil
	}
	s.linked = true
	err = s.with(ctx, func(c *cluster) error {
		client, _, follower, err := c.roles(ctx)
		if err != nil {
			return err
		}
		outdated := 0
		for round := range 4 {
			value := fmt.Sprint("value", round)
			if _, err := client.Put(ctx, "key", value); err != nil {
				return err
			}
			for written := time.Now(); time.Since(written) < 3*time.Second && tick.Sleep(ctx, 50*time.Millisecond); {
				late := time.Since(written) > time.Second/2
				got, served := getStale(ctx, c.Nodes[follower].Endpoint()+"/key/key?max_stale=500ms")
				if round == 0 && late && !served {
					return fmt.Errorf("a follower with a fast link refuses a read: %s", got)
				}
				if served && late && !strings.Contains(got, value) {
					outdated++
				}
			}
			c.links[follower].Set(slowlink.Config{Delay: 2500 * time.Millisecond})
		}
		figures = []figure{{float64(outdated), "outdated-reads", "outdated reads with max_stale=500ms"}}
		return nil
	})
	return figures, err
}

// getStale returns the body at url, or why there is none, and whether the read was served.
func getStale(ctx context.Context, url string) (body string, served bool) {
	ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err.Error(), false
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err.Error(), false
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	b, err := io.ReadAll(resp.Body)
	return string(b), err == nil && resp.StatusCode == http.StatusOK
}
