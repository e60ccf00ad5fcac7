package corruption

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// patience bounds steps that take milliseconds unless the machine stalls.
const patience = 5 * time.Minute

// served is a single-node cluster that runs in this process.
type served struct {
	client *client.Client
	addr   string
	stop   context.CancelFunc
	ready  chan struct{} // closed once it serves
	ended  chan struct{}
	code   int
	out    output
}

// output is what a node prints. It is safe for concurrent use.
type output struct {
	mu    sync.Mutex
	text  bytes.Buffer
	once  sync.Once
	ready chan struct{}
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if bytes.Contains(b, []byte(" serves http://")) {
		o.once.Do(func() { close(o.ready) })
	}
	return o.text.Write(b)
}

func (o *output) last() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	text := strings.TrimSpace(o.text.String())
	return text[strings.LastIndexByte(text, '\n')+1:]
}

// plugs are the nodes' backends. The transport is in memory.
var plugs = assemble()

func assemble() app.Plugs {
	p := app.Builtin()
	maps.Copy(p.LogStores, more)
	p.Transports["memory"] = func(c rafttransport.Config) (rafttransport.Transport, error) {
		return new(memtransport.Network).Open(c)
	}
	return p
}

// start runs a node on dir that serves at addr.
func start(dir, addr string, flags ...string) (*served, error) {
	c, err := client.New([]string{addr}, client.Options{Timeout: patience})
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	s := &served{client: c, addr: addr, stop: stop, ready: make(chan struct{}), ended: make(chan struct{})}
	s.out.ready = s.ready
	args := append([]string{
		"keyval", "-id=node0", "-haddr=" + addr, "-haddr-adv=localhost:11000", "-raddr=node0", "-transport=memory",
		"-heartbeat-timeout=20ms", "-election-timeout=20ms", "-log-level=error",
	}, flags...)
	go func() {
		defer close(s.ended)
		s.code = app.Run(ctx, plugs, append(args, dir), &s.out, &s.out)
	}()
	return s, nil
}

// awaitReady waits until the node serves. It returns false if the node exits instead.
func (s *served) awaitReady() (bool, error) {
	select {
	case <-s.ready:
		return true, nil
	case <-s.ended:
		return false, nil
	case <-time.After(patience):
		return false, errors.New("it neither serves nor ends: " + s.out.last())
	}
}

func (s *served) close() {
	s.stop()
	<-s.ended
	s.client.Close()
}

// content is a node's data.
type content struct {
	Term uint64
	Keys []api.KeyValue
}

func (s *served) content() (c content, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for page, err := range s.client.List(ctx, client.Prefix(""), client.Linearizable()) {
		if err != nil {
			return c, err
		}
		c.Keys = append(c.Keys, page.Items...)
	}
	status, err := s.client.Status(ctx, s.addr)
	c.Term = status.Term
	return c, err
}

// fits reports whether a node that now has c can have had the expected data before.
func (c content) fits(before content) error {
	if c.Term <= before.Term {
		return fmt.Errorf("it leads in term %d and had voted in %d", c.Term, before.Term)
	}
	if len(c.Keys) != len(before.Keys) {
		return fmt.Errorf("it has %d keys, not %d", len(c.Keys), len(before.Keys))
	}
	for i, want := range before.Keys {
		if got := c.Keys[i]; got.Key != want.Key || string(got.Value) != string(want.Value) || got.ModRevision != want.ModRevision {
			return fmt.Errorf("it has %s=%s of revision %d, not %s=%s of %d", got.Key, got.Value, got.ModRevision, want.Key, want.Value, want.ModRevision)
		}
	}
	return nil
}
