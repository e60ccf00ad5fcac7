package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/lab/load"
	"github.com/forkbikash/keyval/bench/peers/internal/servers"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

const (
	largeValue = 1000     // bytes
	largeQuota = 16 << 30 // bytes
	largeBatch = 100      // keys per transaction
)

// large is a single node with millions of keys.
type large struct {
	load.Work
	dir, addr string
	command   []string
	process   *fleet.Process
	writer    *clientv3.Client
	admin     *client.Client
}

// measureMillions fills a node with keys, and measures what the sizing of a machine depends on: its
// memory, its disk, and its start after a crash.
func (p plan) measureMillions(ctx context.Context, program string, keys int) error {
	for round := range p.rounds {
		fmt.Fprintf(os.Stderr, "round %d of %d\n", round+1, p.rounds)
		dir, err := os.MkdirTemp(p.dir, "keyval-millions-")
		if err != nil {
			return err
		}
		l := &large{dir: dir, Keys: keys, Prefix: "/registry/large/"}
		if err = l.open(ctx, program); err == nil {
			err = l.measure(ctx)
		}
		if err = errors.Join(err, l.close()); err != nil {
			return err
		}
	}
	return nil
}

// open starts the node and connects to it.
func (l *large) open(ctx context.Context, program string) error {
	addrs, err := fleet.FreeAddrs(2)
	if err != nil {
		return err
	}
	l.addr = addrs[0]
	l.command = []string{program, "-id", "large", "-haddr", addrs[0], "-raddr", addrs[1], "-log-store=wal", filepath.Join(l.dir, "data")}
	// By default gRPC waits up to two minutes before it reconnects, which would count as start time.
	often := servers.Reconnect(20 * time.Millisecond)
	if l.writer, err = clientv3.New(clientv3.Config{Endpoints: addrs[:1], Logger: zap.NewNop(), DialOptions: []grpc.DialOption{often}}); err != nil {
		return err
	}
	if l.admin, err = client.New(addrs[:1], client.Options{Timeout: 5 * time.Minute}); err != nil {
		return err
	}
	if err := l.start(ctx); err != nil {
		return err
	}
	_, err = l.admin.ChangeSettings(ctx, api.Settings{QuotaBytes: new(uint64(largeQuota))})
	return err
}

// start starts the node, and returns when it has answered a linearizable read.
func (l *large) start(ctx context.Context) (err error) {
	log := filepath.Join(l.dir, "node.log")
	if l.process, err = fleet.Start(log, l.command[0], l.command[1:]...); err != nil {
		return err
	}
	for {
		try, cancel := context.WithTimeout(ctx, time.Second)
		_, err := l.writer.Get(try, l.Key(0))
		if cancel(); err == nil {
			return nil
		}
		select {
		case <-l.process.Exited:
			text, _ := os.ReadFile(log) // the exit is the error
			return fmt.Errorf("the node exited: %s", text)
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(10 * time.Millisecond):
		}
	}
}

func (l *large) close() error {
	if l.writer != nil {
		_ = l.writer.Close() // its calls have ended
	}
	if l.admin != nil {
		l.admin.Close()
	}
	if l.process != nil {
		l.process.Kill()
	}
	return os.RemoveAll(l.dir)
}

func (l *large) report(what string, value float64) {
	fmt.Printf("BenchmarkMillions/keys=%d/what=%s/peer=keyval\t1\t%.4g value\n", l.Keys, what, value)
}

// measure reports the results. A ratio is to the size that the quota counts, and a peak covers
// everything since the node last started.
func (l *large) measure(ctx context.Context) error {
	if err := l.fill(ctx); err != nil {
		return fmt.Errorf("fill: %w", err)
	}
	status, err := l.admin.Status(ctx, l.addr)
	if err != nil {
		return err
	}
	state := float64(status.Usage.StateBytes)
	l.report("state-GB", state/1e9)
	l.report("peak-memory-while-filled-GB", float64(l.process.Memory())/1e9)

	// This crash comes when snapshots have fallen behind the writes, so the log is long.
	l.process.Kill()
	began := time.Now()
	if err := l.start(ctx); err != nil {
		return fmt.Errorf("restart: %w", err)
	}
	l.report("start-after-fill-s", time.Since(began).Seconds())
	if err := l.await(ctx); err != nil {
		return err
	}

	if err := l.overwrite(ctx); err != nil {
		return fmt.Errorf("overwrite: %w", err)
	}
	l.report("peak-memory-while-overwritten-ratio", float64(l.process.Memory())/state)
	disk, err := sizeOf(filepath.Join(l.dir, "data"))
	if err != nil {
		return err
	}
	l.report("disk-GB", float64(disk)/1e9)

	if err := l.restore(ctx); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	l.report("peak-memory-while-restored-ratio", float64(l.process.Memory())/state)
	return nil
}

// fill writes all keys.
func (l *large) fill(ctx context.Context) error {
	var next atomic.Int64
	return l.write(ctx, func() (int, bool) {
		from := int(next.Add(largeBatch)) - largeBatch
		return from, from < l.Keys
	})
}

// overwrite overwrites keys at full speed, until the node has finished a snapshot that it began
// meanwhile. That keeps the old values in memory along with the new ones.
func (l *large) overwrite(ctx context.Context) error {
	before, err := l.admin.Status(ctx, l.addr)
	if err != nil {
		return err
	}
	var done atomic.Bool
	defer done.Store(true)
	written := make(chan error, 1)
	go func() { written <- l.write(ctx, func() (int, bool) { return rand.N(l.Keys), !done.Load() }) }()
	for {
		select {
		case err := <-written:
			return err
		case <-time.After(500 * time.Millisecond):
		}
		index, err := l.snapshotIndex(ctx)
		if err != nil {
			return err
		}
		if index > before.AppliedIndex {
			done.Store(true)
		}
	}
}

// write writes batches of keys, each from the key that next returns, until there are no more or a
// write fails. The values are random, so they do not compress.
func (l *large) write(ctx context.Context, next func() (from int, more bool)) error {
	const writers = 4
	errs := make([]error, writers)
	var writing sync.WaitGroup
	for w := range writers {
		writing.Go(func() {
			random, value := rand.NewChaCha8([32]byte{byte(w), byte(rand.Uint32())}), make([]byte, largeValue)
			for errs[w] == nil {
				from, more := next()
				if !more {
					return
				}
				var puts []clientv3.Op
				for i := from; i < min(from+largeBatch, l.Keys); i++ {
					_, _ = random.Read(value) // never fails
					puts = append(puts, clientv3.OpPut(l.Key(i), string(value)))
				}
				_, errs[w] = l.writer.Txn(ctx).Then(puts...).Commit()
			}
		})
	}
	writing.Wait()
	return errors.Join(errs...)
}

// await waits until the node is idle. It may be writing the snapshot that the crash interrupted.
func (l *large) await(ctx context.Context) error {
	for {
		before := l.process.CPU()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second):
		}
		if l.process.CPU()-before < 50*time.Millisecond {
			return nil
		}
	}
}

// restore restores a backup of the node. Like a member that installs a snapshot, the node then holds
// two copies of the state.
func (l *large) restore(ctx context.Context) error {
	backup, err := os.Create(filepath.Join(l.dir, "backup"))
	if err != nil {
		return err
	}
	defer backup.Close() //nolint:errcheck // it is temporary
	if _, err := l.admin.Backup(ctx, backup); err != nil {
		return err
	}
	if _, err := backup.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err = l.admin.Restore(ctx, backup, client.RestoreOptions{})
	return err
}

// snapshotIndex returns the index of the node's newest snapshot, or 0.
func (l *large) snapshotIndex(ctx context.Context) (uint64, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+l.addr+"/diagnostics", nil)
	if err != nil {
		return 0, err
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close() //nolint:errcheck // it was only read
	if response.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("GET /diagnostics: %s", response.Status)
	}
	var d api.Diagnostics
	if err := json.NewDecoder(response.Body).Decode(&d); err != nil || d.Snapshot == nil {
		return 0, err
	}
	return d.Snapshot.Index, nil
}

// sizeOf returns the bytes of the files below dir. Hard links count once.
func sizeOf(dir string) (bytes int64, err error) {
	var seen []fs.FileInfo
	err = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the node has removed it
		}
		if err == nil && !slices.ContainsFunc(seen, func(other fs.FileInfo) bool { return os.SameFile(info, other) }) {
			seen, bytes = append(seen, info), bytes+info.Size()
		}
		return err
	})
	return bytes, err
}
