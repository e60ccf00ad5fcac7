//go:build long

package program_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/forkbikash/keyval/client"
)

// manyWatches are the watches of one Go client. Each wants every version of the key "a".
type manyWatches struct {
	t       *testing.T
	kv      *client.Client
	ctx     context.Context
	running sync.WaitGroup
	conns   atomic.Int64
	written uint64 // the version of the key
	all     []*oneWatch
}

type oneWatch struct {
	version atomic.Uint64
	ended   atomic.Pointer[error]
}

type countedConn struct {
	net.Conn
	closed func()
}

func (c countedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

func newManyWatches(t *testing.T, c *cluster) *manyWatches {
	m := &manyWatches{t: t, ctx: t.Context()}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		m.conns.Add(1)
		return countedConn{conn, sync.OnceFunc(func() { m.conns.Add(-1) })}, nil
	}
	var endpoints []string
	for _, n := range c.nodes {
		endpoints = append(endpoints, n.HTTP)
	}
	var err error
	if m.kv, err = client.New(endpoints, client.Options{Timeout: patience, Transport: &http.Transport{DialContext: dial}}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.kv.Close)
	t.Cleanup(m.running.Wait)
	return m
}

// start starts a watch that reads nothing after its first event until resume is closed, unless that is nil.
func (m *manyWatches) start(resume <-chan struct{}) *oneWatch {
	w := &oneWatch{}
	m.running.Go(func() {
		for e, err := range m.kv.Watch(m.ctx, client.Key("a"), client.AfterRevision(0)) {
			if err == nil && e.Version != w.version.Add(1) {
				err = fmt.Errorf("got version %d, want %d", e.Version, w.version.Load())
			}
			if err != nil {
				w.ended.Store(&err)
				return
			}
			if resume != nil {
				select {
				case <-resume:
				case <-m.ctx.Done():
				}
			}
		}
	})
	return w
}

func (m *manyWatches) startMany() {
	for range 200 {
		m.all = append(m.all, m.start(nil))
	}
}

// write writes the key, and waits until all watches have seen that.
func (m *manyWatches) write(times, size int) (revision uint64) {
	m.t.Helper()
	for range times {
		r, err := m.kv.Put(m.ctx, "a", bytes.Repeat([]byte("v"), size))
		if err != nil {
			m.t.Fatal(err)
		}
		m.written, revision = m.written+1, r.Revision
	}
	m.awaitVersion(m.all...)
	return revision
}

func (m *manyWatches) awaitVersion(watches ...*oneWatch) {
	m.t.Helper()
	for i, w := range watches {
		await(m.t, fmt.Sprintf("watch %d to see version %d", i, m.written), func() error {
			if why := w.ended.Load(); why != nil {
				m.t.Fatalf("watch %d has ended: %v", i, *why)
			}
			if got := w.version.Load(); got != m.written {
				return fmt.Errorf("it is at %d", got)
			}
			return nil
		})
	}
}

func (m *manyWatches) awaitCompacted(watches ...*oneWatch) {
	m.t.Helper()
	for i, w := range watches {
		await(m.t, fmt.Sprintf("watch %d to end", i), func() error {
			why := w.ended.Load()
			if why == nil {
				return fmt.Errorf("it is at version %d", w.version.Load())
			}
			if !errors.Is(*why, client.ErrCompacted) {
				m.t.Fatalf("watch %d has ended with %v, want %v", i, *why, client.ErrCompacted)
			}
			return nil
		})
	}
}

// logConns only reports, because a very busy node may take as long to open a stream as a proxy that buffers.
func (m *manyWatches) logConns(when string) {
	m.t.Logf("%s: %d watches, %d connections", when, len(m.all), m.conns.Load())
}

func TestManyWatchesSurviveFaults(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3)
	m := newManyWatches(t, c)
	m.startMany()
	m.write(3, 1)
	m.logConns("at first")

	leader := c.leader()
	leader.Kill()
	m.write(3, 1)
	m.logConns("after the leader was killed")
	leader.start()
	for _, n := range c.nodes {
		if code := n.term(); code != 0 || strings.Contains(n.Tail(), "panic") {
			t.Errorf("%s exited with %d:\n%s", n.ID, code, n.Tail())
		}
		n.start()
		m.write(3, 1)
	}
	m.logConns("after a rolling restart")

	var backup bytes.Buffer
	if _, err := m.kv.Backup(m.ctx, &backup); err != nil {
		t.Fatal(err)
	}
	m.write(1, 1)
	if _, err := m.kv.Restore(m.ctx, &backup, client.RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	m.awaitCompacted(m.all...)
}

// A watch that is not read delays no other. It then catches up, unless its changes were compacted meanwhile.
func TestUnreadWatchesAmongMany(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 1)
	m := newManyWatches(t, c)
	for range 8 { // later ones share a stream
		m.all = append(m.all, m.start(nil))
	}
	m.write(1, 1)
	soon, late := make(chan struct{}), make(chan struct{})
	first, second := m.start(soon), m.start(late)
	m.awaitVersion(first, second)
	revision := m.write(200, 100<<10)
	close(soon)
	m.awaitVersion(first)
	if err := m.kv.Compact(m.ctx, revision); err != nil {
		t.Fatal(err)
	}
	close(late)
	m.awaitCompacted(second)
	m.write(1, 1)
}

// The last release carries no stream of watches.
func TestManyWatchesDuringUpgrade(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	c.program = buildRelease(t, lastRelease)
	n := c.found()
	m := newManyWatches(t, c)
	m.startMany()
	m.write(3, 1)
	m.logConns("with " + lastRelease)
	n.term()
	c.program = ""
	n.start()
	m.write(3, 1)
	m.logConns("after the upgrade")
}
