package workload

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
)

// Options configures a workload. Endpoints is required; other zero fields take their
// defaults.
type Options struct {
	// Endpoints are the HTTP addresses of the nodes. The cluster must never have been
	// written to.
	Endpoints []string

	// Transport returns the HTTP transport for the named client. The default is that of
	// package client.
	Transport func(client string) http.RoundTripper

	// GRPC returns the dial options with which the named client uses etcd's API. If it is
	// nil, no client uses that API.
	GRPC func(client string) []grpc.DialOption

	// Token authenticates all clients. Leave it empty if authentication is disabled.
	Token string

	// Timeout limits a call, including its retries. Default 8 s.
	Timeout time.Duration

	// Seed chooses what the clients do.
	Seed uint64

	// Pause is how long a client waits between two calls, on average. Default 300 ms.
	Pause time.Duration

	// Registers is the number of clients that read and write single keys, whose calls are
	// checked for linearizability. Half of them know only one node each, whether or not it
	// is the leader. Default 4.
	Registers int

	// Cue blocks until a change in the cluster that may expose a bug, or returns false
	// when ctx ends. One client per node then probes the cluster. If Cue is nil, there are
	// no such clients.
	Cue func(context.Context) bool

	// ClockDrift indicates that the nodes' clocks run at different rates. A leader may
	// then serve reads under its lease after another has been elected.
	ClockDrift bool

	// Epoch is the longest time for which clients use the same keys. The linearizability
	// check slows down with every unknown outcome on a key. Default 20 s.
	Epoch time.Duration
}

func (o Options) withDefaults() Options {
	or := func(v *time.Duration, d time.Duration) {
		if *v == 0 {
			*v = d
		}
	}
	or(&o.Timeout, 8*time.Second)
	or(&o.Pause, 300*time.Millisecond)
	or(&o.Epoch, 20*time.Second)
	if o.Registers == 0 {
		o.Registers = 4
	}
	return o
}

// Workload is a set of running clients.
type Workload struct {
	// History records what the clients observe. It may be checked once Settle has
	// returned.
	History *check.History

	opts    Options
	start   time.Time
	stop    context.CancelFunc // cancels the calls
	working sync.WaitGroup
	watches []*watcher
	unwatch context.CancelFunc
}

// Roles of the clients that know only one node.
const (
	local   = "local"
	plain   = "plain"
	witness = "witness"
)

func (w *Workload) witnesses() int {
	if w.opts.Cue == nil {
		return 0
	}
	return len(w.opts.Endpoints)
}

// Start starts the clients. They run until Stop is called.
func Start(o Options) (*Workload, error) {
	w := &Workload{History: &check.History{}, opts: o.withDefaults(), start: time.Now()}
	working, stop := context.WithCancel(context.Background())
	watching, unwatch := context.WithCancel(context.Background())
	w.stop, w.unwatch = stop, unwatch

	roles := []struct {
		name  string
		count int
		do    func(*session, context.Context)
	}{
		{"register", (w.opts.Registers + 1) / 2, (*session).useRegisters},
		{local, w.opts.Registers / 2, (*session).useRegisters},
		{witness, w.witnesses(), (*session).witness},
		{plain, len(w.opts.Endpoints), (*session).putPlain},
		{"bank", 2, (*session).transfer},
		{"lock", 2, (*session).lock},
		{"lease", 1, (*session).lease},
		{"cleaner", 1, (*session).cleanUp},
		{"observer", 1, (*session).observe},
	}
	for _, role := range roles {
		for i := range role.count {
			endpoints := w.opts.Endpoints
			if slices.Contains([]string{local, plain, witness}, role.name) {
				endpoints = endpoints[i%len(endpoints):][:1]
			}
			s, err := w.session(fmt.Sprintf("%s%d", role.name, i), endpoints)
			if err != nil {
				w.Stop()
				unwatch()
				return nil, err
			}
			w.working.Go(func() {
				defer s.client.Close()
				for s.pause(working) {
					role.do(s, working)
				}
			})
		}
	}
	if err := w.startEtcd(working, watching); err != nil {
		w.Stop()
		unwatch()
		return nil, err
	}
	for _, prefix := range []string{"", "", bankWatch} {
		s, err := w.session(fmt.Sprintf("watch%d", len(w.watches)), w.opts.Endpoints)
		if err != nil {
			w.Stop()
			unwatch()
			return nil, err
		}
		w.watches = append(w.watches, s.watch(watching, prefix))
	}
	w.History.Sum(bankPrefix, accounts*deposit)
	w.History.Lock(check.Lock{Prefix: lockPrefix, Guarded: fencedKey})
	return w, nil
}

// startEtcd starts the clients of etcd's API: two that use single keys, and one that watches all.
func (w *Workload) startEtcd(working, watching context.Context) error {
	if w.opts.GRPC == nil {
		return nil
	}
	for i := range 2 {
		s, err := w.etcdSession(fmt.Sprint("etcd", i))
		if err != nil {
			return err
		}
		w.working.Go(func() {
			defer s.close()
			for s.pause(working) {
				s.useEtcd(working)
			}
		})
	}
	s, err := w.etcdSession("etcdwatch")
	if err == nil {
		w.watches = append(w.watches, s.watchEtcd(watching))
	}
	return err
}

// Stop stops the clients. Calls in flight are canceled and have an unknown outcome.
func (w *Workload) Stop() {
	w.stop()
	w.working.Wait()
}

// Began returns the start of the history, to which all its times are relative.
func (w *Workload) Began() time.Time { return w.start }

func (w *Workload) now() time.Duration { return time.Since(w.start) }
