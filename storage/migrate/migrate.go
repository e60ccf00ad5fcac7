package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// Span is the range of log entries from First to Last, inclusive. The zero Span is empty.
type Span struct{ First, Last uint64 }

// Len returns the number of entries.
func (s Span) Len() uint64 {
	if s.Last == 0 {
		return 0
	}
	return s.Last - s.First + 1
}

// ErrOrder indicates a log that Raft cannot have written: an entry is stored under the
// wrong index, or has a lower term than an earlier entry.
var ErrOrder = errors.New("log is out of order")

// Newest returns the last contiguous run of entries in log. It reads all of them, and
// returns an error wrapping [ErrOrder] if Raft cannot have written them.
func Newest(ctx context.Context, log raft.LogStore) (Span, error) {
	first, last, err := bounds(log)
	if err != nil || last == 0 {
		return Span{}, err
	}
	span := Span{First: last + 1, Last: last}
	var above raft.Log
	for index := last; index >= first && index > 0; index-- {
		if err := ctx.Err(); err != nil {
			return Span{}, err
		}
		var e raft.Log
		err := log.GetLog(index, &e)
		switch {
		case errors.Is(err, raft.ErrLogNotFound) && index < last:
			return span, nil
		case err != nil:
			return Span{}, fmt.Errorf("read log entry %d: %w", index, err)
		case e.Index != index:
			return Span{}, fmt.Errorf("%w: entry %d has index %d", ErrOrder, index, e.Index)
		case index < last && e.Term > above.Term:
			return Span{}, fmt.Errorf("%w: entry %d has term %d and the one after it %d", ErrOrder, index, e.Term, above.Term)
		}
		span.First, above = index, e
	}
	return span, nil
}

func bounds(log raft.LogStore) (first, last uint64, err error) {
	if first, err = log.FirstIndex(); err != nil {
		return 0, 0, fmt.Errorf("read the first index: %w", err)
	}
	if last, err = log.LastIndex(); err != nil {
		return 0, 0, fmt.Errorf("read the last index: %w", err)
	}
	return first, last, nil
}

// A batch is one write to the target. It is large enough to amortize the sync and small
// enough for every store.
const (
	batchEntries = 512
	batchBytes   = 1 << 20
)

// Progress is called after each step with the number of entries done. It may be nil.
type Progress func(done uint64)

func (p Progress) report(done uint64) {
	if p != nil {
		p(done)
	}
}

// Copy copies the entries of span, which must be contiguous in from, and the node's term, vote
// and other values into to. It keeps matching entries from an earlier Copy and deletes everything
// else in the target's log. When Copy returns nil, the copy is as durable as the target's
// writes. If ctx is canceled, it stops and returns ctx's error.
func Copy(ctx context.Context, from, to logstore.Store, span Span, progress Progress) error {
	next, err := resume(ctx, from, to, span)
	if err != nil {
		return err
	}
	for next <= span.Last && span.Len() > 0 {
		progress.report(next - span.First)
		batch, err := read(ctx, from, next, span.Last)
		if err != nil {
			return err
		}
		if err := to.StoreLogs(batch); err != nil {
			return fmt.Errorf("write entries %d to %d: %w", next, next+uint64(len(batch))-1, err)
		}
		next += uint64(len(batch))
	}
	progress.report(span.Len())
	return copyValues(from, to)
}

// resume truncates the target where it differs from the source, and returns the first
// index of span that the target lacks.
func resume(ctx context.Context, from, to logstore.Store, span Span) (uint64, error) {
	first, last, err := bounds(to)
	if err != nil {
		return 0, fmt.Errorf("target: %w", err)
	}
	if last == 0 {
		return span.First, nil
	}
	if first != span.First {
		if err := to.DeleteRange(first, last); err != nil {
			return 0, fmt.Errorf("empty the target: %w", err)
		}
		return span.First, nil
	}
	next := span.First
	for ; next <= min(last, span.Last); next++ {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		if err := compareEntry(from, to, next); errors.Is(err, ErrDiffers) {
			break
		} else if err != nil {
			return 0, err
		}
	}
	if next <= last {
		if err := to.DeleteRange(next, last); err != nil {
			return 0, fmt.Errorf("truncate the target at entry %d: %w", next, err)
		}
	}
	return next, nil
}

// read reads the entries of a batch that begins with low.
func read(ctx context.Context, from raft.LogStore, low, high uint64) (batch []*raft.Log, err error) {
	size := 0
	for index := low; index <= high && len(batch) < batchEntries && size < batchBytes; index++ {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		e := new(raft.Log)
		if err := from.GetLog(index, e); err != nil {
			return nil, fmt.Errorf("read log entry %d: %w", index, err)
		}
		if e.Index != index {
			return nil, fmt.Errorf("%w: entry %d has index %d", ErrOrder, index, e.Index)
		}
		size += len(e.Data) + len(e.Extensions)
		batch = append(batch, e)
	}
	return batch, nil
}

// compareEntry compares one entry. Its error wraps ErrDiffers if the entry differs.
func compareEntry(from, to raft.LogStore, index uint64) error {
	var want, got raft.Log
	if err := from.GetLog(index, &want); err != nil {
		return fmt.Errorf("read log entry %d: %w", index, err)
	}
	err := to.GetLog(index, &got)
	if errors.Is(err, raft.ErrLogNotFound) {
		return fmt.Errorf("%w: it lacks entry %d", ErrDiffers, index)
	}
	if err != nil {
		return fmt.Errorf("read log entry %d of the target: %w", index, err)
	}
	if got.Index != want.Index || got.Term != want.Term || got.Type != want.Type ||
		!bytes.Equal(got.Data, want.Data) || !bytes.Equal(got.Extensions, want.Extensions) ||
		!got.AppendedAt.Equal(want.AppendedAt) {
		return fmt.Errorf("%w: entry %d does not match", ErrDiffers, index)
	}
	return nil
}

// ErrDiffers indicates that a copy differs from its source.
var ErrDiffers = errors.New("copy differs")

// Verify checks that copied holds exactly the entries of span as they are in from, and
// the same values. It reads everything, and returns an error wrapping [ErrDiffers]
// on any mismatch.
func Verify(ctx context.Context, from, copied logstore.Store, span Span, progress Progress) error {
	first, last, err := bounds(copied)
	if err != nil {
		return fmt.Errorf("copy: %w", err)
	}
	if first != span.First || last != span.Last {
		return fmt.Errorf("%w: it has entries %d to %d, not %d to %d", ErrDiffers, first, last, span.First, span.Last)
	}
	for index := span.First; index <= span.Last && span.Len() > 0; index++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := compareEntry(from, copied, index); err != nil {
			return err
		}
		progress.report(index - span.First + 1)
	}
	return VerifyValues(from, copied)
}
