package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// A Conn is one client of a store. It is used by one goroutine at a time, and
// bounds the time that an operation takes. After an error it goes on, if need be with
// a new connection. Errors that are alike have equal texts, since they are counted
// by them.
type Conn interface {
	// Put returns once the write is durable and applied.
	Put(ctx context.Context, key string, value []byte) error
	// Get reads a key that exists.
	Get(ctx context.Context, key string) error
	Close() error
}

// Work is what clients do.
type Work struct {
	Duration  time.Duration
	Rate      float64 // operations a second, of all clients together; 0 for as many as are answered
	ReadRatio float64 // how many of the operations read, from 0 to 1
	Keys      int     // how many different keys, taken at random
	Prefix    string  // of all keys
	ValueSize int     // bytes
}

// Key returns one of the work's keys, which all are equally long.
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

// afterFailure is how long a client rests whose operation failed.
const afterFailure = 10 * time.Millisecond

// Run has conns do w, and returns what it measured. About once a second it calls tell,
// which may be nil, with what that second brought. When ctx ends before w.Duration has
// passed, the result is of the time until then. Failed operations are in the result
// and no error.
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

// run works until until ends, and finishes the operation under way unless ctx ends too.
func (k *worker) run(ctx, until context.Context) {
	for {
		due, ok := k.pace.wait(until)
		if !ok {
			return
		}
		key, reads := k.Key(rand.IntN(k.Keys)), rand.Float64() < k.ReadRatio
		var err error
		if reads {
			err = k.conn.Get(ctx, key)
		} else {
			err = k.conn.Put(ctx, key, k.values.next())
		}
		switch {
		case err == nil:
			k.rec.done(reads, due, time.Now())
		case ctx.Err() == nil:
			k.rec.failed(err)
			rest(until, afterFailure)
		}
	}
}

// Fill writes each of the work's keys once, so that reads find them. Tell, which may
// be nil, is called now and then with how many there are.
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
				// Not until: a connection may last as long as the context that it was made with.
				if err := putSurely(ctx, c, w.Key(i), values.next()); err != nil {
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

// putSurely tries again, for the cluster may be choosing a leader.
func putSurely(ctx context.Context, c Conn, key string, value []byte) error {
	const tries = 50
	for try := 1; ; try++ {
		err := c.Put(ctx, key, value)
		if err == nil || try == tries || ctx.Err() != nil {
			return err
		}
		rest(ctx, time.Duration(try)*afterFailure)
	}
}

func rest(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// values are parts of one random text, which cannot be compressed and cost nothing to
// make.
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

// pace says when a client's operations are due.
type pace struct {
	next  time.Time
	every time.Duration // 0: as soon as the one before is answered
}

// newPace returns the pace of client i of all, who take turns at even distances.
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

// wait returns when the next operation may begin, and from when its latency counts: a
// client that comes late counts from when it was due, and one that had to wait from when
// it woke, for a lazy timer is not the store's. It returns false once ctx has ended.
func (p *pace) wait(ctx context.Context) (from time.Time, ok bool) {
	now := time.Now()
	if p.every == 0 {
		return now, ctx.Err() == nil
	}
	due := p.next
	p.next = due.Add(p.every)
	if early := due.Sub(now); early > 0 {
		rest(ctx, early)
		due = time.Now()
	}
	return due, ctx.Err() == nil
}
