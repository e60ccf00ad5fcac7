package workload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/client"
)

const (
	registerPrefix = "register/"
	registers      = 3 // keys per epoch
)

func epochPrefix(epoch int) string { return fmt.Sprintf("%s%d/", registerPrefix, epoch) }

func (s *session) epoch() int { return int(s.w.now() / s.w.opts.Epoch) }

// useRegisters reads or writes one key of the epoch.
func (s *session) useRegisters(ctx context.Context) {
	key := epochPrefix(s.epoch()) + string(rune('a'+s.rand.IntN(registers)))
	switch p := s.rand.IntN(100); {
	case p < 45:
		s.get(ctx, key)
	case p < 75:
		s.put(ctx, key, nil)
	case p < 90:
		last, ok := s.known[key]
		if !ok {
			last.item = check.Item{Key: key, Deleted: true}
		}
		s.put(ctx, key, &last)
	default:
		s.remove(ctx, key)
	}
}

func (s *session) get(ctx context.Context, key string) {
	switch p := s.rand.IntN(10); {
	case p < 5:
		s.read(ctx, key, current, client.Linearizable())
	case p < 6:
		s.read(ctx, key, current, client.Strong())
	case p < 8:
		s.readAtLeader(ctx, key)
	case p < 9:
		s.read(ctx, key, own)
	default:
		s.read(ctx, key, old, client.Stale(0))
	}
}

func (s *session) readAtLeader(ctx context.Context, key string) {
	shows := current
	if s.w.opts.ClockDrift {
		shows = old
	}
	s.read(ctx, key, shows, client.FromLeader())
}

// view is what a read must show.
type view int

const (
	old     view = iota // any past state
	own                 // everything that its client has seen
	current             // every acknowledged write
)

func (s *session) read(ctx context.Context, key string, shows view, options ...client.ReadOption) {
	o := s.begin()
	o.Current = shows == current
	if shows == old {
		o.Client = ""
	}
	v, err := s.client.Get(ctx, key, options...)
	o.Revision = v.Revision
	item := check.Item{Key: key, Value: string(v.Value), Deleted: err != nil}
	o.Reads = []check.Item{item}
	s.end(o, err)
	if outcomeOf(err) == check.Done {
		s.known[key] = found{item, v.ModRevision}
	}
}

// put writes key. If last is not nil, the write requires the key to be unchanged.
func (s *session) put(ctx context.Context, key string, last *found) {
	var conditions []client.PutOption
	o := s.begin()
	if last != nil {
		o.Expect = []check.Item{last.item}
		condition := client.IfAbsent()
		if !last.item.Deleted {
			condition = client.IfUnchanged(last.modRevision)
		}
		conditions = append(conditions, condition)
	}
	value := s.value()
	o.Writes = []check.Item{{Key: key, Value: value}}
	done, err := s.client.Put(ctx, key, []byte(value), conditions...)
	o.Revision, o.Failed = done.Revision, errors.Is(err, client.ErrConflict)
	s.end(o, err)
	delete(s.known, key)
	if err == nil {
		s.known[key] = found{o.Writes[0], done.Revision}
	}
}

func (s *session) remove(ctx context.Context, key string) {
	o := s.begin()
	gone := []check.Item{{Key: key, Deleted: true}}
	done, err := s.client.Delete(ctx, key)
	o.Revision = done.Revision
	if err == nil && done.Deleted == 0 {
		o.Reads, o.Current = gone, true // it found nothing and changed nothing
	} else {
		o.Writes = gone
	}
	s.end(o, err)
	delete(s.known, key)
}

// cleanUp deletes the keys of a past epoch.
func (s *session) cleanUp(ctx context.Context) {
	over := s.epoch() - 2
	if over < s.cleaned {
		return
	}
	prefix := epochPrefix(s.cleaned)
	o := s.begin()
	o.Prefix, o.Writes = prefix, []check.Item{{Key: prefix, Deleted: true}}
	done, err := s.client.DeleteRange(ctx, client.Prefix(prefix))
	o.Revision = done.Revision
	o.Failed = err == nil && done.Deleted == 0
	s.end(o, err)
	if err == nil {
		s.cleaned++
	}
}

// witness is a client of a single node that acts when the cluster changes. It writes, then
// immediately reads at leader consistency. This reveals two nodes that answer as the
// leader at the same time.
func (s *session) witness(ctx context.Context) {
	if !s.w.opts.Cue(ctx) {
		return
	}
	key := epochPrefix(s.epoch()) + s.name
	do := func(call func(context.Context, string), timeout time.Duration) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		call(ctx, key)
	}
	do(func(ctx context.Context, key string) { s.put(ctx, key, nil) }, 50*time.Millisecond)
	for range 2 {
		do(s.readAtLeader, time.Second)
	}
}
