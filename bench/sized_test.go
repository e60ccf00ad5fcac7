//go:build long

package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

// sized is a node with many keys, leases, locks or watches. Its operations return how long they took.
type sized struct {
	program, dir string
	times        int
	cluster      *fleet.Cluster
	client       *client.Client
	longestRead  time.Duration // by another client, during the deletion of all keys
}

func startSized(ctx context.Context, program, dir string, times int) (*sized, error) {
	c, err := fleet.StartCluster(ctx, fleet.Options{
		Program: program, Nodes: 1, Dir: dir, Flags: []string{"-log-store=" + usual.store, "-log-level=warn"},
	})
	if err != nil {
		return nil, err
	}
	s := &sized{program: program, dir: dir, times: times, cluster: c}
	s.client, err = client.New(c.Endpoints(), client.Options{Timeout: time.Minute})
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return s, nil
}

func (s *sized) close() {
	s.client.Close()
	_ = s.cluster.Close() // the test removes its directory
}

const sizedPrefix = "size/"

func (s *sized) keys() int { return 100_000 * s.times }

// timed returns how long something took.
func timed(do func() error) (time.Duration, error) {
	began := time.Now()
	err := do()
	return time.Since(began), err
}

func (s *sized) importKeys(ctx context.Context) (time.Duration, error) {
	name := filepath.Join(s.dir, "keys.jsonl")
	f, err := os.Create(name)
	if err != nil {
		return 0, err
	}
	w := bufio.NewWriter(f)
	value := strings.Repeat("v", 32)
	for i := range s.keys() {
		fmt.Fprintf(w, "{\"key\":\"%s%08d\",\"value\":%q}\n", sizedPrefix, i, value) //nolint:errcheck // Flush reports the error
	}
	if err := errors.Join(w.Flush(), f.Close()); err != nil {
		return 0, err
	}
	return s.run(ctx, "import", name)
}

func (s *sized) exportKeys(ctx context.Context) (time.Duration, error) { return s.run(ctx, "export") }

// run runs a keyval command and discards its output.
func (s *sized) run(ctx context.Context, args ...string) (time.Duration, error) {
	cmd := exec.CommandContext(ctx, s.program, args...)
	cmd.Env = append(os.Environ(), "KEYVAL_ENDPOINTS="+s.cluster.Endpoints()[0])
	var failure strings.Builder
	cmd.Stderr = &failure
	took, err := timed(cmd.Run)
	if err != nil {
		err = fmt.Errorf("keyval %s: %w: %s", args[0], err, failure.String())
	}
	return took, err
}

// list reads a page from the middle.
func (s *sized) list(ctx context.Context) (time.Duration, error) {
	from := fmt.Sprintf("%s%08d", sizedPrefix, s.keys()/2)
	return timed(func() error {
		for _, err := range s.client.List(ctx, client.Between(from, ""), client.PageSize(1000)) {
			return err
		}
		return nil
	})
}

// join adds another node, and waits until it has caught up.
func (s *sized) join(ctx context.Context) (time.Duration, error) {
	addrs, err := fleet.FreeAddrs(2)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	joiner, err := fleet.Start(filepath.Join(s.dir, "joiner.log"), s.program, "-id", "joiner", "-haddr", addrs[0], "-raddr", addrs[1],
		"-join", strings.TrimPrefix(s.cluster.Endpoints()[0], "http://"), "-log-store="+usual.store, "-log-level=warn", filepath.Join(s.dir, "joiner"))
	if err != nil {
		return 0, err
	}
	defer joiner.Kill()
	for {
		status, err := s.client.Status(ctx, addrs[0])
		if err == nil && status.CaughtUp && status.Leader != nil {
			break
		}
		select {
		case <-joiner.Exited():
			return 0, errors.New("the node that joined has ended")
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-time.After(time.Millisecond):
		}
	}
	took := time.Since(began)
	return took, s.client.RemoveMember(ctx, "joiner", false)
}

func (s *sized) restart(ctx context.Context) (time.Duration, error) {
	return timed(func() error { return s.cluster.Restart(ctx, 0) })
}

// deleteAll deletes all keys while another client reads.
func (s *sized) deleteAll(ctx context.Context) (time.Duration, error) {
	ctx, stop := context.WithCancel(ctx)
	var reading sync.WaitGroup
	reading.Go(func() {
		for ctx.Err() == nil {
			began := time.Now()
			if _, err := s.client.Get(ctx, "other"); err == nil || errors.Is(err, client.ErrNotFound) {
				s.longestRead = max(s.longestRead, time.Since(began))
			}
		}
	})
	took, err := timed(func() error {
		_, err := s.client.DeleteRange(ctx, client.Prefix(sizedPrefix))
		return err
	})
	time.Sleep(time.Second) // cleanup after the deletion must not disturb readers either
	stop()
	reading.Wait()
	return took, err
}

// grantLeases grants leases that do not expire during the benchmark.
func (s *sized) grantLeases(ctx context.Context) (time.Duration, error) {
	return atOnce(1000*s.times, func(int) error {
		l, err := s.client.GrantLease(ctx, time.Hour)
		if err == nil {
			l.Detach()
		}
		return err
	})
}

// takeLocks takes and releases locks of different names.
func (s *sized) takeLocks(ctx context.Context) (time.Duration, error) {
	return atOnce(100*s.times, func(i int) error {
		l, err := recipes.Acquire(ctx, s.client, fmt.Sprint("lock", i), recipes.Options{})
		if err != nil {
			return err
		}
		return l.Release()
	})
}

// tellWatches writes a key that many clients watch, and waits until each has received the event.
func (s *sized) tellWatches(ctx context.Context) (time.Duration, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	const first, second = "1", "2"
	written, err := s.client.Put(ctx, "watched", []byte(first))
	if err != nil {
		return 0, err
	}
	watches := 90 * s.times
	heard := make(chan error, watches)
	for range watches {
		go func() {
			for e, err := range s.client.Watch(ctx, client.Key("watched"), client.AfterRevision(written.Revision-1)) {
				heard <- err
				if err != nil || string(e.Value) == second {
					return
				}
			}
		}()
	}
	all := func() error {
		for range watches {
			if err := <-heard; err != nil {
				return err
			}
		}
		return nil
	}
	if err := all(); err != nil {
		return 0, err
	}
	return timed(func() error {
		if _, err := s.client.Put(ctx, "watched", []byte(second)); err != nil {
			return err
		}
		return all()
	})
}

// atOnce calls a function n times, up to 256 concurrently.
func atOnce(n int, do func(i int) error) (time.Duration, error) {
	var doing errgroup.Group
	doing.SetLimit(256)
	return timed(func() error {
		for i := range n {
			doing.Go(func() error { return do(i) })
		}
		return doing.Wait()
	})
}
