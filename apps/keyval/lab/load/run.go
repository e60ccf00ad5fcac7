package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/tick"
)

// A Conn is one client of a store. It is used by one goroutine at a time, and must put a time limit
// on each operation. It stays usable after an error, reconnecting if necessary. Errors of the same
// kind must have the same text, since they are counted by their text.
type Conn interface {
	// Put returns once the write is durable and applied.
	Put(ctx context.Context, key string, value []byte) error
	// Get reads a key that exists.
	Get(ctx context.Context, key string) error
	Close() error
}

// Work describes a workload.
type Work struct {
	Duration  time.Duration
	Rate      float64 // operations per second across all clients; 0 for unlimited
	ReadRatio float64 // fraction of operations that are reads, from 0 to 1
	Keys      int     // number of distinct keys, chosen at random
	Prefix    string  // of all keys
	ValueSize int     // bytes
}

// Key returns key i of the workload. All keys have the same length.
func (w Work) Key(i int) string { return fmt.Sprintf("%s%08d", w.Prefix, i) }

func (w Work) check(conns []Conn) error {
	switch {
	case len(conns) == 0:
		return errors.New("load: no clients")
	case w.Duration <= 0 || w.Keys <= 0 || w.ValueSize < 0 || w.Rate < 0:
		return errors.New("load: Duration and Keys must be positive, and ValueSize and Rate must not be negative")
	case !(w.ReadRatio >= 0 && w.ReadRatio <= 1):
		return errors.New("load: ReadRatio must be from 0 to 1")
	}
	return nil
}

// failureBackoff is how long a client pauses after a failed operation.
const failureBackoff = 10 * time.Millisecond

// Run runs w on conns and returns the measurements. If tell is not nil, it is called about once a
// second with that second's measurements. If ctx is done before w.Duration has passed, the result
// covers the time until then. Failed operations are counted in the result, and are not an error.
func Run(ctx context.Context, conns []Conn, w Work, tell func(Second)) (Result, error) {
	if err := w.check(conns); err != nil {
		return Result{}, err
	}
	began := time.Now()
	r := newRecorder(began)
	until, stop := context.WithCancel(ctx)
	defer stop()
	values := newValues(w.ValueSize)
	var working sync.WaitGroup
	for i, c := range conns {
		k := &worker{Work: w, conn: c, values: values, rec: r.shard(i), pace: newPace(began, w.Rate, i, len(conns))}
		working.Go(func() { k.run(ctx, until) })
	}
	r.watch(ctx, w.Duration, tell)
	stop()
	working.Wait()
	return r.result(), nil
}

type worker struct {
	Work
	conn   Conn
	values values
	rec    *shard
	pace   pace
}

// run issues operations while until is not done. It completes the operation in flight unless ctx is
// done too.
func (w *worker) run(ctx, until context.Context) {
	for {
		due, ok := w.pace.wait(until)
		if !ok {
			return
		}
		key, reads := w.Key(rand.IntN(w.Keys)), rand.Float64() < w.ReadRatio
		var err error
		if reads {
			err = w.conn.Get(ctx, key)
		} else {
			err = w.conn.Put(ctx, key, w.values.next())
		}
		switch {
		case err == nil:
			w.rec.done(reads, due, time.Now())
		case ctx.Err() == nil:
			w.rec.failed(err)
			tick.Sleep(until, failureBackoff)
		}
	}
}

// Fill writes each of the workload's keys once, so that reads find them. If tell is not nil, it is
// called periodically with the number of keys written.
func Fill(ctx context.Context, conns []Conn, w Work, tell func(done int)) error {
	if err := w.check(conns); err != nil {
		return err
	}
	until, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	next := make(chan int)
	values := newValues(w.ValueSize)
	var filling sync.WaitGroup
	for _, c := range conns {
		filling.Go(func() {
			for i := range next {
				// Use ctx, not until: a connection may be closed with the context that it was
				// dialed with.
				if err := putWithRetry(ctx, c, w.Key(i), values.next()); err != nil {
					fail(err)
				}
			}
		})
	}
	for i := range w.Keys {
		if until.Err() != nil {
			break
		}
		next <- i
		if tell != nil && (i+1)%1000 == 0 {
			tell(i + 1)
		}
	}
	close(next)
	filling.Wait()
	return context.Cause(until)
}

// putWithRetry retries a put, since the cluster may be electing a leader.
func putWithRetry(ctx context.Context, c Conn, key string, value []byte) error {
	const tries = 50
	for try := 1; ; try++ {
		err := c.Put(ctx, key, value)
		if err == nil || try == tries || ctx.Err() != nil {
			return err
		}
		tick.Sleep(ctx, time.Duration(try)*failureBackoff)
	}
}

// values yields slices of one random text, which are incompressible and cost nothing to generate.
type values struct {
	text []byte
	size int
}

func newValues(size int) values {
	const variety = 64 << 10
	v := values{make([]byte, size+variety), size}
	for i := range v.text {
		v.text[i] = ' ' + 1 + byte(rand.IntN('~'-' '))
	}
	return v
}

func (v values) next() []byte {
	at := rand.IntN(len(v.text) - v.size)
	return v.text[at : at+v.size]
}

// pace schedules a client's operations.
type pace struct {
	next  time.Time
	every time.Duration // 0: as soon as the previous one is answered
}

// newPace returns the schedule of client i. The clients take turns at even intervals.
func newPace(began time.Time, rate float64, i, clients int) pace {
	if rate == 0 {
		return pace{}
	}
	apart := float64(time.Second) / rate
	return pace{
		next:  began.Add(time.Duration(apart * float64(i))),
		every: time.Duration(apart * float64(clients)),
	}
}

// wait blocks until the next operation is due, and returns the time from which its latency counts.
// That is the due time if the client is late, and the wake-up time if it slept, since timer delay
// is not the store's fault. ok is false once ctx is done.
func (p *pace) wait(ctx context.Context) (from time.Time, ok bool) {
	now := time.Now()
	if p.every == 0 {
		return now, ctx.Err() == nil
	}
	due := p.next
	p.next = due.Add(p.every)
	if early := due.Sub(now); early > 0 {
		tick.Sleep(ctx, early)
		due = time.Now()
	}
	return due, ctx.Err() == nil
}
