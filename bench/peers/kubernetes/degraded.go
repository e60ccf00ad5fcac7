package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/forkbikash/keyval/core/tick"
)

// degradedBenchmark measures clusters with slow disks and slow links. Each case has its own cluster.
type degradedBenchmark struct {
	cases []degradedCase
	only  string
}

type degradedCase struct {
	name, label string
	measure     func(context.Context, store) ([]figure, error)
}

func degradedCases() []degradedCase {
	return []degradedCase{
		{"leader-disk-4s", "4 s per sync on the leader, for 30 s", slowLeaderDisk(4 * time.Second)},
		{"leader-disk-200ms", "200 ms per sync on the leader, for 30 s", slowLeaderDisk(200 * time.Millisecond)},
		{"pause", "all disks pause for 7 s", sharedPause},
		{"catch-up-1", "catching up on 3 MiB at 1 Mbit/s", catchUp(3, 1)},
		{"catch-up-32", "catching up on 50 MiB at 32 Mbit/s", catchUp(50, 32)},
		{"catch-up-100", "catching up on 150 MiB at 100 Mbit/s", catchUp(150, 100)},
		{"snapshot", "a snapshot of 30 MB at 16 Mbit/s, during writes", snapshotDuringWrites},
		{"far-quorum", "100 ms round trips", farQuorum},
		{"far-nonvoter", "a non-voter 250 ms away, 1,000 writes/s", farNonvoter},
		{"late-link", "a follower's link is 2.5 s late", lateLink},
		{"slow-apply", "one entry changes 600,000 keys", slowApply},
	}
}

func (b *degradedBenchmark) register(f *flag.FlagSet, p *plan) {
	p.stores, p.tls = "etcd,keyval", "off"
	f.StringVar(&b.only, "run", "", "run only the cases that match this regular `expression`, such as catch-up")
}

func (b *degradedBenchmark) measure(ctx context.Context, s store) (all []result, err error) {
	only, err := regexp.Compile(b.only)
	if err != nil {
		return nil, err
	}
	if s.tls {
		return nil, errors.New("degraded clusters are measured only with -tls=off")
	}
	for _, one := range b.cases {
		if !only.MatchString(one.name) {
			continue
		}
		figures, err := one.measure(ctx, s)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", one.name, err)
		}
		if len(figures) > 0 {
			all = append(all, result{"Degraded/case=" + one.name, one.label, figures})
		}
	}
	return all, nil
}

// roles returns a client of the leader, and the indexes of the leader and a follower.
func (c *cluster) roles(ctx context.Context) (client *clientv3.Client, leader, follower int, err error) {
	if leader, err = c.Leader(ctx); err != nil {
		return nil, 0, 0, err
	}
	client, err = c.connect(c.Nodes[leader].Endpoint())
	return client, leader, (leader + 1) % len(c.Nodes), err
}

// delaySyncs makes each sync of the given members take longer, for the time that it lasts.
func (c *cluster) delaySyncs(ctx context.Context, delay, lasts time.Duration, members ...int) error {
	ctx, cancel := context.WithTimeout(ctx, lasts)
	defer cancel()
	args := []string{"-f", "-qq", "-o", os.DevNull, "-e", "trace=fsync,fdatasync", "-e", fmt.Sprintf("inject=fsync,fdatasync:delay_enter=%dus", delay.Microseconds())}
	for _, i := range members {
		args = append(args, "-p", strconv.Itoa(c.Nodes[i].PID()))
	}
	if out, err := exec.CommandContext(ctx, "strace", args...).CombinedOutput(); ctx.Err() == nil {
		return fmt.Errorf("strace has ended early: %w", errors.Join(err, errors.New(string(out))))
	}
	return nil
}

// write puts a key again and again until ctx ends, and calls done with each attempt.
func write(ctx context.Context, client *clientv3.Client, done func(took time.Duration, err error)) {
	for tick.Sleep(ctx, 20*time.Millisecond) {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		began := time.Now()
		_, err := client.Put(attempt, "key", "value")
		if cancel(); ctx.Err() == nil {
			done(time.Since(began), err)
		}
	}
}

// slowLeaderDisk measures how long writes are slow, and whether leases survive.
func slowLeaderDisk(delay time.Duration) func(context.Context, store) ([]figure, error) {
	const lasts, leases = 30 * time.Second, 20
	return func(ctx context.Context, s store) (figures []figure, err error) {
		err = s.with(ctx, func(c *cluster) error {
			_, leader, follower, err := c.roles(ctx)
			if err != nil {
				return err
			}
			client, err := c.connect(c.Nodes[follower].Endpoint())
			if err != nil {
				return err
			}
			if err := holdLeases(ctx, client, leases); err != nil {
				return err
			}
			began, normal, slow := time.Now(), time.Duration(0), 0
			writing, stop := context.WithTimeout(ctx, lasts)
			defer stop()
			var writer sync.WaitGroup
			writer.Go(func() {
				write(writing, client, func(took time.Duration, err error) {
					// One slow write may be the machine's doing.
					if slow++; err == nil && took < 100*time.Millisecond {
						slow = 0
					} else if slow > 1 || took > time.Second/2 {
						normal = time.Since(began)
					}
				})
			})
			err = c.delaySyncs(ctx, delay, lasts, leader)
			if writer.Wait(); err != nil || !tick.Sleep(ctx, 6*time.Second) { // by then late revocations are applied
				return err
			}
			left, err := client.Get(ctx, "lease/", clientv3.WithPrefix(), clientv3.WithCountOnly())
			if err == nil {
				figures = []figure{{normal.Seconds(), "s-to-normal", "until latency is normal, s"}, {float64(leases - left.Count), "leases-lost", "leases lost, of 20"}}
			}
			return err
		})
		return figures, err
	}
}

// holdLeases attaches a key to each of n leases of 2 to 10 seconds, and renews them as etcd's client does.
func holdLeases(ctx context.Context, client *clientv3.Client, n int) error {
	ttls := []int64{2, 3, 5, 10}
	for i := range n {
		lease, err := client.Grant(ctx, ttls[i%len(ttls)])
		if err != nil {
			return err
		}
		if _, err := client.Put(ctx, fmt.Sprint("lease/", i), "", clientv3.WithLease(lease.ID)); err != nil {
			return err
		}
		renewals, err := client.KeepAlive(ctx, lease.ID)
		if err != nil {
			return err
		}
		go func() {
			for range renewals { // until the client is closed
			}
		}()
	}
	return nil
}

// sharedPause measures how soon writes succeed after a pause. A member that exits fails the case.
func sharedPause(ctx context.Context, s store) (figures []figure, err error) {
	err = s.with(ctx, func(c *cluster) error {
		client, err := c.connect()
		if err != nil {
			return err
		}
		var resumed atomic.Pointer[time.Time]
		writing, stop := context.WithTimeout(ctx, time.Minute)
		defer stop()
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			write(writing, client, func(_ time.Duration, err error) {
				if at := resumed.Load(); at != nil && err == nil {
					figures = []figure{{time.Since(*at).Seconds(), "s-to-write", "until the next write, s"}}
					stop()
				}
			})
		})
		err = c.delaySyncs(ctx, time.Minute, 7*time.Second, 0, 1, 2)
		resumed.Store(new(time.Now()))
		if <-writing.Done(); errors.Is(writing.Err(), context.DeadlineExceeded) {
			return errors.Join(err, errors.New("no write has succeeded within a minute"))
		}
		return err
	})
	return figures, err
}

// slowApply counts the elections around one large entry: a revert, or for etcd a deletion.
func slowApply(ctx context.Context, s store) (figures []figure, err error) {
	const keys, perTxn = 600_000, 1000
	s.flags = []string{fmt.Sprint("--max-txn-ops=", perTxn)}
	err = s.with(ctx, func(c *cluster) error {
		client, leader, _, err := c.roles(ctx)
		if err != nil {
			return err
		}
		if !s.isEtcd() {
			if err := s.run(ctx, "settings", "-endpoints", c.Nodes[leader].Endpoint(), "history_bytes=1073741824"); err != nil {
				return err
			}
		}
		before, err := client.Put(ctx, "mark", "")
		for first := 0; first < keys && err == nil; first += perTxn {
			var puts []clientv3.Op
			for i := range perTxn {
				puts = append(puts, clientv3.OpPut(fmt.Sprintf("k/%07d", first+i), "value"))
			}
			_, err = client.Txn(ctx).Then(puts...).Commit()
		}
		if err == nil && s.isEtcd() {
			if _, err = client.Delete(ctx, "k/", clientv3.WithPrefix()); errors.Is(err, rpctypes.ErrTimeout) { // it is still being applied
				err = c.Await(ctx, "the deletion", time.Second, func(ctx context.Context) error {
					_, err := client.Put(ctx, "mark", "")
					return err
				})
			}
		} else if err == nil {
			err = s.run(ctx, "revert", "-endpoints", c.Nodes[leader].Endpoint(), "-timeout=2m", "-prefix", "k/", "-to", fmt.Sprint("r", before.Header.Revision))
		}
		if err != nil || !tick.Sleep(ctx, 5*time.Second) {
			return err
		}
		after, err := client.Put(ctx, "mark", "")
		if err == nil {
			figures = []figure{{float64(after.Header.RaftTerm - before.Header.RaftTerm), "elections", "elections"}}
		}
		return err
	})
	return figures, err
}
