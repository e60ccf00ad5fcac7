package guard

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/optional"
)

// Mode selects which parts of the guard are enabled. The zero value is [On].
type Mode string

const (
	// On enables everything. The high-water mark is written in the background, at most
	// 100 ms behind the appends, or two syncs if a sync takes over 50 ms.
	On Mode = "on"

	// Strict writes the mark with each append, before it is acknowledged. That
	// about doubles the cost of an append.
	Strict Mode = "strict"

	// Off converts a guarded store back to its own format, and keeps only the fail-stop,
	// because Raft is unsafe without it. There are no checksums, no mark and no sync after
	// an unclean stop, and a vote takes two writes.
	Off Mode = "off"
)

// ParseMode returns the mode of that name; the empty name is On.
func ParseMode(s string) (Mode, error) {
	switch m := Mode(s); m {
	case "", On:
		return On, nil
	case Strict, Off:
		return m, nil
	}
	return "", fmt.Errorf("invalid guard mode %q: want one of %s, %s, %s", s, On, Strict, Off)
}

var _ logstore.Store = (*guarded)(nil)

// Wrap adds atomic votes and fail-stop to s, neither of which needs a directory. Use it
// for a store in memory, and [Opener] for one on disk. The first failed write calls
// onFail once, before the write returns; onFail may be nil. The returned store implements
// the same optional hashicorp/raft interfaces as s, and owns s: closing it closes s.
func Wrap(s logstore.Store, onFail func(error)) logstore.Store {
	return forward(&guarded{inner: s, stop: newFailStop(onFail), vote: voteKeeper{mu: newDiskMutex(), inner: s}}, s)
}

type guarded struct {
	inner logstore.Store
	stop  *failStop
	vote  voteKeeper
}

// forward returns g with the optional interfaces of s, the store that it guards.
func forward(g *guarded, s logstore.Store) logstore.Store {
	if inner, ok := s.(logstore.Scrubber); ok {
		return optional.ForwardWith(g, s, scrubber{g, inner})
	}
	return optional.Forward(g, s)
}

type scrubber struct {
	store *guarded
	inner logstore.Scrubber
}

// Scrub triggers the fail-stop only if its failure leaves the store unusable. Others may be retried.
func (s scrubber) Scrub() error {
	err := s.inner.Scrub()
	if err != nil {
		if _, unusable := s.store.LastIndex(); unusable != nil {
			s.store.stop.fail(fmt.Errorf("erase deleted log entries: %w", err))
		}
	}
	return err
}

func (g *guarded) FirstIndex() (uint64, error) { return g.inner.FirstIndex() }

func (g *guarded) LastIndex() (uint64, error) { return g.inner.LastIndex() }

func (g *guarded) GetLog(index uint64, log *raft.Log) error { return g.inner.GetLog(index, log) }

func (g *guarded) StoreLog(log *raft.Log) error {
	return g.stop.write("store log entry", func() error { return g.inner.StoreLog(log) })
}

func (g *guarded) StoreLogs(logs []*raft.Log) error {
	return g.stop.write("store log entries", func() error { return g.inner.StoreLogs(logs) })
}

func (g *guarded) DeleteRange(low, high uint64) error {
	return g.stop.write("delete log entries", func() error { return g.inner.DeleteRange(low, high) })
}

func (g *guarded) Set(key, value []byte) error {
	return g.stop.write("save "+string(key), func() error {
		if string(key) == voteCandKey && !g.vote.plain {
			return g.vote.setCandidate(value)
		}
		return g.inner.Set(key, value)
	})
}

func (g *guarded) SetUint64(key []byte, value uint64) error {
	return g.stop.write("save "+string(key), func() error {
		switch {
		case g.vote.plain:
		case string(key) == voteTermKey:
			g.vote.deferTerm(value)
			return nil
		case string(key) == currentTermKey:
			return g.vote.setCurrentTerm(value)
		}
		return g.inner.SetUint64(key, value)
	})
}

func (g *guarded) Get(key []byte) ([]byte, error) {
	if string(key) == voteCandKey && !g.vote.plain {
		return g.vote.candidate()
	}
	return g.inner.Get(key)
}

func (g *guarded) GetUint64(key []byte) (uint64, error) {
	switch {
	case g.vote.plain:
	case string(key) == voteTermKey: // never the buffered term, which is not saved yet
		return lastVote.term(g.inner)
	case string(key) == currentTermKey:
		return currentTerm.term(g.inner)
	}
	return g.inner.GetUint64(key)
}

func (g *guarded) Close() error {
	g.stop.close()
	return g.inner.Close()
}
