package opstream

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/node"
)

// A Shortcut serves the reads of a client in this process in the client's own goroutines. They count as operations
// of one of its streams, which has admitted the client, and waits for them before it ends. Writes are cheaper on
// the stream, which batches them.
type Shortcut struct {
	mu      sync.Mutex
	streams []*attached
}

type attached struct {
	*stream
	reading sync.WaitGroup
}

type shortcutKey struct{}

// Context returns the context for the client's connections. Their streams attach themselves to c.
func (c *Shortcut) Context(parent context.Context) context.Context {
	return context.WithValue(parent, shortcutKey{}, c)
}

// attach lets the shortcut in the stream's context, if there is one, use s. Detach waits for the reads in progress.
func (s *stream) attach() (detach func()) {
	c, _ := s.ctx.Value(shortcutKey{}).(*Shortcut)
	if c == nil {
		return func() {}
	}
	a := &attached{stream: s}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.streams = append(c.streams, a)
	return func() {
		c.mu.Lock()
		c.streams = slices.DeleteFunc(c.streams, func(other *attached) bool { return other == a })
		c.mu.Unlock()
		a.reading.Wait()
	}
}

// enter returns a stream that counts one more read, or nil.
func (c *Shortcut) enter() *attached {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.streams) == 0 {
		return nil
	}
	c.streams[0].reading.Add(1)
	return c.streams[0]
}

// Read implements [mux.Local.Read]. The result shares no memory with the node.
func (c *Shortcut) Read(ctx context.Context, o *mux.Operation) *mux.Result {
	s := c.enter()
	if s == nil {
		return nil
	}
	defer s.reading.Done()
	defer func() { _ = recover() }() // the API has logged it, and the stream will report it
	defer s.api.End(1)
	var r *mux.Result
	began := time.Now()
	if err := s.api.Begin(); err != nil {
		r = s.api.Fail(&QuotaError{o.Method, err}, nil)
	} else {
		r = s.readPlain(ctx, o)
	}
	if r != nil {
		s.observe(o, r.Status, began)
		return r
	}
	serving, cancel := context.WithCancel(s.ctx) // the values of ctx are the program's, and must not reach the API
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	r, release := s.api.Serve(serving, o)
	if release != nil {
		release()
	}
	return r
}

// readPlain serves o like a batch of one read. It returns nil if the API must serve it.
func (s *stream) readPlain(ctx context.Context, o *mux.Operation) *mux.Result {
	user, _, fields, known := s.api.Sender(o.Fields)
	key, options, plain := parsePlainRead(userOp{Operation: o, fields: fields}, s.Node.Limits(), s.Consistency)
	if !known || !plain {
		return nil
	}
	barrier := noWait
	if options.Consistency != node.ReadStale {
		var cancel context.CancelFunc
		barrier, cancel = context.WithTimeout(ctx, batchWait)
		defer cancel()
	}
	age, err := s.ReadBarrier(barrier, options)
	if err != nil || !s.api.MayRead(user, key) {
		return nil
	}
	s.reads.Add(1)
	r := s.readResult(key, appendReadFields(make(mux.Fields, 0, readFieldsSize), options.Consistency, age))
	r.Body = bytes.Clone(r.Body)
	return &r
}
