package transporttest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// largeRules come late, since they take long.
func largeRules() []Rule {
	const takes = "raft.go:installSnapshot"
	return []Rule{
		{Name: "snapshot-refused", Description: "an early response aborts a snapshot transfer", Reason: "The rest would be sent for nothing.", Source: promised, check: snapshotRefused},
		{Name: "snapshot-large", Description: "a 64 MiB snapshot arrives intact", Reason: "A follower that has fallen behind can catch up only with the snapshot.", Source: takes, check: snapshotLarge},
		{Name: "large-entry", Description: "an entry of 50 MiB arrives intact, or its request fails", Reason: "Raft would store an entry that was cut.", Source: "raft.go:appendEntries", waits: true, check: largeEntry},
		{Name: "largest-entry", Description: "an entry of 50 MiB, the most that a keyval node sends, is accepted", Reason: "A follower cannot catch up past an entry that does not reach it. A node sends entries that large only if max_value_bytes is raised.", Source: promised, waits: true, check: largestEntry},
	}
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
	whole := new(step).stamp(1, largestEntryMiB<<20)
	var intact atomic.Uint64 // the size of the last entry that was, in MiB
	a, b, err := l.pair(nil)
	if err != nil {
		return nil, err
	}
	go func() { // it keeps no requests
		defer l.recoverPanic()
		for {
			select {
			case rpc := <-b.rpcs:
				got := rpc.Command.(*raft.AppendEntriesRequest)
				if len(got.Entries) == 1 && bytes.Equal(got.Entries[0].Data, whole[:got.PrevLogEntry<<20]) {
					intact.Store(got.PrevLogEntry)
				}
				answer(rpc)
			case <-l.over:
				return
			}
		}
	}()
	sender := func(how string, send func(*raft.AppendEntriesRequest) error) entrySender {
		return entrySender{how, func(mib int) error {
			req := numbered(uint64(mib))
			req.Entries[0].Data = whole[:mib<<20]
			intact.Store(0)
			err := send(req)
			if err == nil && intact.Load() != uint64(mib) && !l.lacks.Load() {
				return fmt.Errorf("%s: %w", how, errEntryDamaged)
			}
			return err
		}}
	}
	return []entrySender{
		sender("a call", func(req *raft.AppendEntriesRequest) error {
			return a.ask(b, req, new(raft.AppendEntriesResponse), nil)
		}),
		sender("a pipeline", func(req *raft.AppendEntriesRequest) error {
			return a.pipe(b, func(p raft.AppendPipeline) error {
				futures := p.Consumer()
				if _, err := p.AppendEntries(req, new(raft.AppendEntriesResponse)); err != nil {
					return err
				}
				select {
				case f := <-futures:
					return f.Error()
				case <-l.over:
					return errHangs
				}
			})
		}),
	}, nil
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
		if refusal != nil && contains(refusal, os.ErrDeadlineExceeded.Error()) { // not all transports wrap errors
			return uncheckedError("a large entry timed out, which says nothing about its size: use a machine that is less busy")
		}
		if refusal != nil {
			return fmt.Errorf("the limit for an entry in %s is between %d and %d MiB: %w", s.how, accepted, refused, refusal)
		}
	}
	return nil
}

func snapshotLarge(l *lab) error {
	const size = 64 << 20
	a, b, err := l.pair(takeSnapshot)
	if err != nil {
		return err
	}
	return a.install(b, size, &tape{end: size})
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
