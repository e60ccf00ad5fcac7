package tracing

import (
	"context"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/forkbikash/keyval/core/node"
)

// Proposal adds the stages of a write to its trace. They match the metric keyval_commit_seconds.
// All but the first belong to the log entry, which several writes may share, so each trace gets a
// copy along with the number of writes.
func (t *Tracer) Proposal(ctx context.Context, p node.Proposal) {
	if !trace.SpanFromContext(ctx).IsRecording() {
		return
	}
	entry := trace.WithAttributes(
		attribute.Int64("keyval.entry.index", int64(p.Index)),
		attribute.Int("keyval.entry.commands", p.Commands), attribute.Int("keyval.entry.bytes", p.Bytes),
	)
	from := p.Began
	for _, stage := range []struct {
		name string
		to   time.Time
	}{{"gathered", p.Sent}, {"replicated", p.Committed}, {"applied", p.Ended}} {
		reached := !stage.to.IsZero()
		if !reached {
			stage.to = p.Ended
		}
		within, span := t.spans.Start(ctx, stage.name, trace.WithTimestamp(from), entry)
		if stage.name == "replicated" && p.Index > 0 {
			t.disks.follow(p.Index, func(member string, at time.Time) {
				_, stored := t.spans.Start(within, "stored on "+member, trace.WithTimestamp(p.Sent),
					trace.WithAttributes(attribute.String("keyval.member", member)))
				stored.End(trace.WithTimestamp(at))
			})
		}
		var err error
		if !reached || stage.name == "applied" {
			err = p.Err
		}
		end(span, err, trace.WithTimestamp(stage.to))
		if !reached {
			return
		}
		from = stage.to
	}
}

const (
	// historySize is how many acknowledgments are kept per disk. A write is looked up as soon as it
	// is applied, so recent ones are enough.
	historySize = 64
	// maxFollowed limits the entries that are waiting for some disk.
	maxFollowed = 1024
	// followTimeout is how long an entry waits for a disk.
	followTimeout = time.Minute
)

// disks tracks when the log entries of traced writes reach each member's disk. The zero value is
// ready to use.
type disks struct {
	mu        sync.Mutex
	of        map[string]*disk
	following []followed
}

// disk is a ring buffer of the indexes that a member has stored, and when.
type disk struct {
	stored [historySize]struct {
		index uint64
		at    time.Time
	}
	next int
}

type followed struct {
	index  uint64
	member string
	since  time.Time
	notify func(member string, at time.Time)
}

// Stored records that a member has the log on disk up to index.
func (t *Tracer) Stored(member string, index uint64) { t.disks.note(member, index, time.Now()) }

func (d *disks) note(member string, index uint64, at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.of[member]
	if m == nil {
		if d.of == nil {
			d.of = make(map[string]*disk)
		}
		m = new(disk)
		d.of[member] = m
	}
	m.stored[m.next%historySize].index, m.stored[m.next%historySize].at = index, at
	m.next++
	left := d.following[:0]
	for _, f := range d.following {
		switch {
		case at.Sub(f.since) > followTimeout:
		case f.member == member && f.index <= index:
			f.notify(member, at)
		default:
			left = append(left, f)
		}
	}
	clear(d.following[len(left):])
	d.following = left
}

// follow calls notify, now or later, with the time at which each disk stored an entry. It skips a
// disk that does not answer within a minute.
func (d *disks) follow(index uint64, notify func(member string, at time.Time)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for member, m := range d.of {
		switch at, known := m.since(index); {
		case known && !at.IsZero():
			notify(member, at)
		case !known && len(d.following) < maxFollowed:
			d.following = append(d.following, followed{index, member, time.Now(), notify})
		}
	}
}

// since returns when the disk stored index. known is false if it has not yet, and at is zero if
// that was too long ago.
func (d *disk) since(index uint64) (at time.Time, known bool) {
	for i := d.next - 1; i >= max(0, d.next-historySize); i-- {
		s := d.stored[i%historySize]
		if s.index < index {
			return at, known
		}
		at, known = s.at, true
	}
	if d.next > historySize {
		return time.Time{}, known
	}
	return at, known
}
