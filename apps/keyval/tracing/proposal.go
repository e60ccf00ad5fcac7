package tracing

import (
	"context"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/forkbikash/keyval/core/node"
)

// Proposal adds to a trace what its write waited for. The stages are those of the metric
// keyval_commit_seconds: but for the first, they are those of the log entry, which the write
// may share with others. So each trace has them, and says of how many writes they are.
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
	// remembered is how many times each disk is remembered. A write is followed as soon as it
	// is applied, so those of the last moment are enough.
	remembered = 64
	// mostFollowed bounds the log entries that some disk does not have yet.
	mostFollowed = 1024
	// patience is after when a disk's answer tells nothing more of a write.
	patience = time.Minute
)

// disks know when the log entries of writes that are traced reached the disk of each member.
// The zero value is ready.
type disks struct {
	mu        sync.Mutex
	of        map[string]*disk
	following []followed
}

// disk has up to which index a member had the log, and since when, in a ring.
type disk struct {
	stored [remembered]struct {
		index uint64
		at    time.Time
	}
	next int
}

type followed struct {
	index  uint64
	member string
	since  time.Time
	tell   func(member string, at time.Time)
}

// Stored notes that the disk of a member has the log up to an index.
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
	m.stored[m.next%remembered].index, m.stored[m.next%remembered].at = index, at
	m.next++
	left := d.following[:0]
	for _, f := range d.following {
		switch {
		case at.Sub(f.since) > patience:
		case f.member == member && f.index <= index:
			f.tell(member, at)
		default:
			left = append(left, f)
		}
	}
	clear(d.following[len(left):])
	d.following = left
}

// follow tells when each disk had an entry, at once or later. Of one that does not answer
// within a minute it tells nothing.
func (d *disks) follow(index uint64, tell func(member string, at time.Time)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for member, m := range d.of {
		switch at, known := m.since(index); {
		case known && !at.IsZero():
			tell(member, at)
		case !known && len(d.following) < mostFollowed:
			d.following = append(d.following, followed{index, member, time.Now(), tell})
		}
	}
}

// since is when the disk had an index. It is not known while the disk does not have it, and
// zero if that was too long ago.
func (m *disk) since(index uint64) (at time.Time, known bool) {
	for i := m.next - 1; i >= max(0, m.next-remembered); i-- {
		s := m.stored[i%remembered]
		if s.index < index {
			return at, known
		}
		at, known = s.at, true
	}
	if m.next > remembered {
		return time.Time{}, known
	}
	return at, known
}
