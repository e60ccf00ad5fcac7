package transporttest

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// largeRules are the last, since they take the longest.
func largeRules() []Rule {
	const takes = "raft.go:installSnapshot"
	return []Rule{
		{Name: "large-batch", Description: "a request of 4,096 entries or 16 MiB, the most that a keyval node sends, arrives intact", Source: "replication.go:setNewLogs", check: largeBatch},
		{Name: "large-entries-stable", Description: "large entries do not change when later requests arrive", Source: "log_cache.go:StoreLogs", check: largeEntriesStable},
		{Name: "snapshot-refused", Description: "an early response aborts a snapshot transfer", Source: promised, check: snapshotRefused},
		{Name: "snapshot-large", Description: "a 64 MiB snapshot arrives intact", Source: takes, check: snapshot(64<<20, plain)},
		{Name: "large-entry", Description: "an entry of 50 MiB arrives intact, or its request fails", Source: "raft.go:appendEntries", waits: true, check: largeEntry},
		{Name: "largest-entry", Description: "an entry of 50 MiB, the most that a keyval node sends, is accepted", Source: promised, waits: true, check: largestEntry},
	}
}

// The limits of a keyval node's request with several entries.
const (
	maxRequestEntries = 4096
	maxRequestBytes   = 16 << 20
	entryOverhead     = 100 // what a node counts for an entry besides its data
)

// largeBatch reaches both limits in a call and in a pipeline. The other counts are primes, so a
// transport that splits the request is left with a shorter piece.
func largeBatch(l *lab) error {
	a, b, err := l.pair(l.answerStamped)
	if err != nil {
		return err
	}
	for i, batch := range []struct {
		count, bytes int
		piped        bool
	}{
		{maxRequestEntries, maxRequestBytes, false},
		{4093, 1 << 19, false},
		{61, maxRequestBytes, true},
		{maxRequestEntries, 1 << 19, true},
	} {
		size := batch.bytes/batch.count - entryOverhead
		req := stampedEntries(uint64(i+2), 0)
		req.Entries = nil
		for data := range slices.Chunk(stamp(req.Term, 0, batch.count*size), size) {
			req.Entries = append(req.Entries, &raft.Log{Index: req.PrevLogEntry + 1 + uint64(len(req.Entries)), Term: req.Term, Data: data})
		}
		err := l.twice(func() error {
			if batch.piped {
				return a.pipeStamped(b, []*raft.AppendEntriesRequest{req}, nil)
			}
			_, err := a.askStamped(b, req)
			return err
		})
		if err != nil || l.lacks.Load() {
			return err
		}
		got := last(b.requests()).(*raft.AppendEntriesRequest)
		if !slices.EqualFunc(got.Entries, req.Entries, sameEntry) {
			return fmt.Errorf("the %d received entries differ from the %d of %d bytes that were sent", len(got.Entries), batch.count, size)
		}
		b.forget()
	}
	return nil
}

// twice tries once more after a failure, because a large request may time out on a busy machine.
func (l *lab) twice(try func() error) error {
	began := time.Now()
	err := try()
	if err != nil && !errors.Is(err, errMixedUp) && time.Since(began) < l.patience/3 {
		return try()
	}
	return err
}

// largeEntriesStable sends enough entries above each size to go around a ring of buffers that
// only such entries use. The largest come first, so that no buffer is replaced by a larger one.
func largeEntriesStable(l *lab) error {
	var sizes []int
	for _, some := range []struct{ count, kib int }{{2, 8 << 10}, {3, 4 << 10}, {12, 1 << 10}, {16, 256}, {32, 64}, {64, 8}} {
		sizes = append(sizes, slices.Repeat([]int{some.kib<<10 + 1}, some.count)...)
	}
	err := l.twice(func() error { return l.entriesStable(sizes) })
	if err != nil && !errors.Is(err, errMixedUp) { // the rule large-batch is about that
		l.skip(errLargeFailed)
		return nil
	}
	return err
}

// largestEntryMiB bounds the entries of a keyval node: a request body of 48 MiB, after 1 MiB of other
// commands, and their encoding.
const largestEntryMiB = 50

// An entrySender sends one entry of some MiB, and returns an error unless it arrives intact.
type entrySender struct {
	how  string
	send func(mib int) error
}

// entrySenders returns a sender for calls, and one for pipelines.
func (l *lab) entrySenders() ([]entrySender, error) {
	const term = 2
	whole := stampedEntries(term, largestEntryMiB<<20)
	var sent atomic.Pointer[raft.AppendEntriesRequest]
	var intact atomic.Bool
	a, b, err := l.pair(func(rpc raft.RPC) {
		got := rpc.Command.(*raft.AppendEntriesRequest)
		if want := sent.Load(); got.Term == want.Term { // otherwise it has timed out
			intact.Store(slices.EqualFunc(got.Entries, want.Entries, sameEntry))
		}
		l.answerStamped(rpc)
	})
	sender := func(how string, send func(*raft.AppendEntriesRequest) error) entrySender {
		return entrySender{how, func(mib int) error {
			defer b.forget()
			req := stampedEntries(term+uint64(mib), 0)
			req.Entries[0].Data = whole.Entries[0].Data[:mib<<20]
			sent.Store(req)
			intact.Store(false)
			err := send(req)
			if err == nil && !intact.Load() && !l.lacks.Load() {
				return fmt.Errorf("%s: %w", how, errEntryDamaged)
			}
			return err
		}}
	}
	return []entrySender{
		sender("a call", func(req *raft.AppendEntriesRequest) error {
			_, err := a.askStamped(b, req)
			return err
		}),
		sender("a pipeline", func(req *raft.AppendEntriesRequest) error {
			return a.pipeStamped(b, []*raft.AppendEntriesRequest{req}, nil)
		}),
	}, err
}

var errEntryDamaged = errors.New("the request succeeded, but the entry did not arrive as it was sent")

func largeEntry(l *lab) error {
	senders, err := l.entrySenders()
	if err != nil {
		return err
	}
	began := time.Now()
	for _, s := range senders {
		err := s.send(largestEntryMiB)
		if errors.Is(err, errEntryDamaged) {
			return err
		}
		if err != nil && time.Since(began) > l.patience/3 { // a second timeout would look like a hang
			break
		}
	}
	return nil
}

// largestEntry searches for the transport's limit if it is lower. It stops early if each refusal
// takes a timeout.
func largestEntry(l *lab) error {
	senders, err := l.entrySenders()
	if err != nil {
		return err
	}
	began := time.Now()
	for _, s := range senders {
		accepted, refused := 0, largestEntryMiB+1
		var refusal error
		for mib := largestEntryMiB; refused-accepted > 1; mib = (accepted + refused) / 2 {
			err := s.send(mib)
			if err != nil && time.Since(began) < l.patience/4 { // a busy machine, or a connection that the last refusal broke
				err = s.send(mib)
			}
			if err == nil || errors.Is(err, errEntryDamaged) { // the rule large-entry is about that
				accepted = mib
			} else {
				refused, refusal = mib, err
			}
			if time.Since(began) > l.patience/2 {
				break
			}
		}
		if refusal != nil {
			return fmt.Errorf("the limit for an entry in %s is between %d and %d MiB: %w", s.how, accepted, refused, refusal)
		}
	}
	return nil
}

// snapshotRefused has more to send than any buffer on the way holds.
func snapshotRefused(l *lab) error {
	a, b, err := l.pair(func(rpc raft.RPC) {
		rpc.Respond(&raft.InstallSnapshotResponse{}, errors.New("no room"))
	})
	if err != nil {
		return err
	}
	const size = 64 << 20
	if err := a.install(b, size, &tape{end: size}); err == nil {
		return errors.New("got no error")
	}
	return nil
}
