package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/apps/keyval/load"
	"github.com/forkbikash/keyval/client"
)

const (
	largeValue = 1000     // bytes
	largeQuota = 16 << 30 // bytes
	largePage  = 10_000   // keys; the largest page that Kubernetes asks for
	largeRate  = 300      // puts a second
	// largeRange is the number of keys in a Range without a limit. A gRPC message cannot exceed
	// 2 GiB, so it cannot have all.
	largeRange = 200_000
)

// large is a single node with millions of keys.
type large struct {
	load.Work
	name, dir, addr string
	command         []string
	process         *fleet.Process
	// Lists have their own connection, so that puts do not queue behind their responses.
	writer, reader *clientv3.Client
}

// measureMillions fills one node of each store with keys, and measures its writes during long
// lists, its memory and disk, and its start after a crash.
func (p plan) measureMillions(ctx context.Context, programs Programs, keys int) error {
	for _, name := range []string{"etcd", "keyval"} {
		if !slices.ContainsFunc(p.peers, func(p Peer) bool { return p.Name == name }) {
			continue
		}
		dir, err := os.MkdirTemp(p.dir, "keyval-millions-")
		if err != nil {
			return err
		}
		l := &large{name: name, dir: dir, Work: load.Work{
			Duration: 5 * p.duration, Rate: largeRate, Keys: keys, Prefix: "/registry/large/", ValueSize: largeValue,
		}}
		if err = l.open(ctx, programs); err == nil {
			err = l.measure(ctx)
		}
		if err = errors.Join(err, l.close()); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// open starts the node and connects to it.
func (l *large) open(ctx context.Context, programs Programs) error {
	addrs, err := fleet.FreeAddrs(2)
	if err != nil {
		return err
	}
	data, url, peer := filepath.Join(l.dir, "data"), "http://"+addrs[0], "http://"+addrs[1]
	l.addr = addrs[0]
	l.command = []string{programs.Keyval, "-id", "large", "-haddr", addrs[0], "-raddr", addrs[1], "-log-store=wal", data}
	if l.name == "etcd" {
		l.command = []string{
			programs.Etcd, "--data-dir", data, "--log-level", "warn", "--quota-backend-bytes", fmt.Sprint(largeQuota),
			"--listen-client-urls", url, "--advertise-client-urls", url,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default=" + peer,
		}
	}
	// By default gRPC waits up to two minutes before it reconnects, which would count as start time.
	often := grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1, MaxDelay: 20 * time.Millisecond}, MinConnectTimeout: time.Minute,
	})
	for _, c := range []**clientv3.Client{&l.writer, &l.reader} {
		if *c, err = clientv3.New(clientv3.Config{Endpoints: addrs[:1], Logger: zap.NewNop(), DialOptions: []grpc.DialOption{often}}); err != nil {
			return err
		}
	}
	if err := l.start(ctx); err != nil || l.name == "etcd" {
		return err
	}
	return l.request(ctx, http.MethodPatch, "/settings", fmt.Sprintf(`{"quota_bytes":%d}`, largeQuota))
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
		case <-l.process.Exited():
			text, _ := os.ReadFile(log) // the exit is the error
			return fmt.Errorf("the node exited: %s", text)
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(10 * time.Millisecond):
		}
	}
}

func (l *large) close() error {
	for _, c := range []*clientv3.Client{l.writer, l.reader} {
		if c != nil {
			_ = c.Close() // its calls have ended
		}
	}
	if l.process != nil {
		l.process.Kill()
	}
	return os.RemoveAll(l.dir)
}

func (l *large) report(what string, value float64) {
	fmt.Printf("BenchmarkMillions/keys=%d/what=%s/peer=%s\t1\t%.4g value\n", l.Keys, what, l.name, value)
}

func (l *large) reportMemory(when string) {
	l.report("peak-memory-"+when+"-GB", float64(l.process.Memory())/1e9)
}

func (l *large) measure(ctx context.Context) error {
	if err := l.fill(ctx); err != nil {
		return fmt.Errorf("fill: %w", err)
	}
	l.reportMemory("while-filled")
	// This crash comes when snapshots have fallen behind the writes, so the log is long.
	if err := l.restart(ctx, "start-after-fill"); err != nil {
		return err
	}
	if err := l.await(ctx); err != nil {
		return err
	}
	type step struct {
		name string
		list func(context.Context) error
	}
	steps := []step{{"alone", nil}, {"during-paged-Range", l.pages}, {"during-RangeStream", l.stream}, {"during-backup", l.backup}}
	if l.name == "keyval" {
		steps = append(steps, step{"during-GET-keys", l.getKeys})
	}
	for _, s := range append(steps, step{"during-unlimited-Range", l.unlimited}) {
		p99, err := l.putsDuring(ctx, s.list)
		if err != nil {
			return fmt.Errorf("puts %s: %w", s.name, err)
		}
		l.report("put-p99-"+s.name+"-ms", p99.Seconds()*1e3)
	}
	l.reportMemory("after-lists")
	disk, err := sizeOf(filepath.Join(l.dir, "data"))
	if err != nil {
		return err
	}
	l.report("disk-GB", float64(disk)/1e9)
	return l.restart(ctx, "start-after-lists")
}

// restart kills the node, and measures its start.
func (l *large) restart(ctx context.Context, name string) error {
	l.process.Kill()
	began := time.Now()
	if err := l.start(ctx); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	l.report(name+"-s", time.Since(began).Seconds())
	l.report(name+"-CPU-s", l.process.CPU().Seconds())
	l.reportMemory("at-" + name)
	return nil
}

// fill writes all keys with random values, which do not compress.
func (l *large) fill(ctx context.Context) error {
	const writers, batch = 4, 100
	var next atomic.Int64
	errs := make([]error, writers)
	var filling sync.WaitGroup
	for w := range writers {
		filling.Go(func() {
			random, value := rand.NewChaCha8([32]byte{byte(w)}), make([]byte, largeValue)
			for errs[w] == nil {
				from := int(next.Add(batch)) - batch
				if from >= l.Keys {
					return
				}
				var puts []clientv3.Op
				for i := from; i < min(from+batch, l.Keys); i++ {
					_, _ = random.Read(value) // never fails
					puts = append(puts, clientv3.OpPut(l.Key(i), string(value)))
				}
				_, errs[w] = l.writer.Txn(ctx).Then(puts...).Commit()
			}
		})
	}
	filling.Wait()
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

// putsDuring returns the p99 of puts while list runs again and again. list may be nil.
func (l *large) putsDuring(ctx context.Context, list func(context.Context) error) (time.Duration, error) {
	listing, stop := context.WithCancel(ctx)
	defer stop()
	failed := make(chan error, 1)
	go func() {
		for list != nil && listing.Err() == nil {
			if err := list(listing); err != nil && listing.Err() == nil {
				failed <- err
				return
			}
		}
		failed <- nil
	}()
	r, err := load.Run(ctx, slices.Repeat([]load.Conn{&etcdConn{client: l.writer}}, 32), l.Work, nil)
	if err == nil && r.Failed() > 0 {
		err = fmt.Errorf("failed puts: %v", r.Failures)
	}
	stop()
	return r.Writes.P99, errors.Join(err, <-failed)
}

// pages lists all keys at one revision, as Kubernetes does.
func (l *large) pages(ctx context.Context) error {
	for from, revision := l.Prefix, int64(0); ; {
		page, err := l.reader.Get(ctx, from, clientv3.WithFromKey(), clientv3.WithLimit(largePage), clientv3.WithRev(revision))
		if err != nil || !page.More {
			return err
		}
		if from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"; revision == 0 {
			revision = page.Header.Revision
		}
	}
}

func (l *large) unlimited(ctx context.Context) error {
	_, err := l.reader.Get(ctx, l.Prefix, clientv3.WithRange(l.Key(largeRange)))
	return err
}

func (l *large) stream(ctx context.Context) error {
	all := &pb.RangeRequest{Key: []byte(l.Prefix), RangeEnd: []byte{0}}
	parts, err := pb.NewKVClient(l.reader.ActiveConnection()).RangeStream(ctx, all, grpc.MaxCallRecvMsgSize(1<<30))
	for err == nil {
		_, err = parts.Recv()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func (l *large) getKeys(ctx context.Context) error {
	c, err := client.New([]string{l.addr}, client.Options{})
	if err != nil {
		return err
	}
	defer c.Close()
	for _, err := range c.List(ctx, client.Prefix(l.Prefix), client.PageSize(largePage)) {
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *large) backup(ctx context.Context) error {
	if l.name == "keyval" {
		return l.request(ctx, http.MethodGet, "/backup", "")
	}
	r, err := l.reader.Snapshot(ctx)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, r)
	return errors.Join(err, r.Close())
}

// request sends a request to keyval's HTTP API, and discards the response.
func (l *large) request(ctx context.Context, method, path, body string) error {
	r, err := http.NewRequestWithContext(ctx, method, "http://"+l.addr+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	if _, err = io.Copy(io.Discard, response.Body); response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s", method, path, response.Status)
	}
	return errors.Join(err, response.Body.Close())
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
