package logstoretest

import (
	"errors"
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

func deleteRules() []Rule {
	const (
		documented = "log.go:LogStore"
		diverges   = "raft.go:appendEntries"
		recovers   = "api.go:RecoverCluster"
	)
	return []Rule{
		{Name: "delete-empty", Description: "DeleteRange(0, 0) on an empty store succeeds", Source: recovers, check: deleteEmpty},
		{Name: "delete-prefix", Description: "DeleteRange of a prefix includes both bounds", Source: documented, check: deleting(1, 4, 5, 10)},
		{Name: "delete-suffix", Description: "DeleteRange of a suffix includes both bounds", Source: diverges, check: deleting(8, 10, 1, 7)},
		{Name: "delete-all", Description: "DeleteRange of the whole log leaves the store empty", Source: "snapshot.go:removeOldLogs", check: deleting(1, 10, 1, 0)},
		{Name: "delete-below", Description: "DeleteRange may start before the first entry", Source: "logstore/logstore.go:Store", check: deleting(0, 4, 5, 10)},
		{Name: "delete-above", Description: "DeleteRange may end after the last entry, as it does on a follower after a failed append", Reason: "Raft's bounds can lie outside the log. Ignore the indexes that do not exist.", Source: diverges, check: deleting(8, 12, 1, 7)},
		{Name: "delete-every-index", Description: "DeleteRange from 0 to the maximum uint64 leaves the store empty", Source: "logstore/logstore.go:Store", check: deleting(0, math.MaxUint64, 1, 0)},
		{Name: "delete-absent", Description: "DeleteRange of missing entries succeeds and changes nothing", Source: promised, check: deleting(11, 20, 1, 10)},
		{Name: "delete-inverted", Description: "DeleteRange with reversed bounds changes nothing", Source: "logstore/logstore.go:Store", check: deletingInverted},
	}
}

func deleteEmpty(l *lab) error {
	return l.lasting(func(s logstore.Store) error { return s.DeleteRange(0, 0) }, having())
}

// deleting removes low to high of entries 1 to 10, and expects the range [from, to] to
// remain.
func deleting(low, high, from, to uint64) func(*lab) error {
	return func(l *lab) error {
		return l.lasting(
			func(s logstore.Store) error {
				if err := s.StoreLogs(entries(1, 10, 1)); err != nil {
					return err
				}
				return s.DeleteRange(low, high)
			},
			func(s logstore.Store) error {
				return remains(s, entries(1, 10, 1), from, to)
			})
	}
}

// remains checks that only the range [from, to] is left of logs, which start at index 1.
func remains(s logstore.Store, logs []*raft.Log, from, to uint64) error {
	for _, e := range logs[to:] {
		if err := absent(s, e.Index); err != nil {
			return err
		}
	}
	return errors.Join(has(s, logs[from-1:to]...), compacted(s, logs[:from-1]...))
}

// prefixUnreadable cuts within the first batch, then across segments, and appends after each cut.
func prefixUnreadable(l *lab) error {
	logs := longLog()
	steps := []func(logstore.Store) error{storingInBatches(logs)}
	first, next := uint64(1), uint64(len(logs))+1
	for i, cut := range []uint64{1, 4, 77} {
		from, appended := first, entry(next+uint64(i), 1)
		first = cut + 1
		gone := func(s logstore.Store) error {
			for _, e := range logs[:cut] {
				if err := lacks(s, e.Index); err != nil {
					return err
				}
			}
			return nil
		}
		steps = append(steps, func(s logstore.Store) error {
			return errors.Join(s.DeleteRange(from, cut), gone(s), s.StoreLog(appended), gone(s))
		}, gone)
	}
	return l.steps(steps...)
}

// deletingInverted accepts either an error or success.
func deletingInverted(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			err := s.StoreLogs(entries(1, 10, 1))
			_, _ = s.DeleteRange(6, 5), s.DeleteRange(10, 1)
			return err
		},
		having(entries(1, 10, 1)...))
}

// longLog returns 640 KiB of entries, which span several segments, blocks or pages in most
// stores.
func longLog() []*raft.Log {
	logs := entries(1, 160, 1)
	for _, e := range logs {
		e.Data = append(e.Data, make([]byte, 4<<10)...)
	}
	return logs
}

func storingInBatches(logs []*raft.Log) func(logstore.Store) error {
	return func(s logstore.Store) error {
		for batch := range slices.Chunk(logs, 8) {
			if err := storing(batch...)(s); err != nil {
				return err
			}
		}
		return nil
	}
}

// reappendRules cover appending to a log after part of it was removed.
func reappendRules() []Rule {
	const diverges, snapshot = "raft.go:appendEntries", "raft.go:installSnapshot"
	return []Rule{
		{Name: "prefix-unreadable", Description: "entries deleted from the head of the log can no longer be read", Source: promised, check: prefixUnreadable},
		{Name: "overwrite", Description: "entries stored after a suffix is deleted replace the old ones", Reason: "A replaced entry that comes back makes the nodes diverge.", Source: diverges, check: overwrite(12)},
		{Name: "overwrite-reopened", Description: "a suffix can be replaced after reopening", Source: diverges, check: overwriteReopened},
		{Name: "restart-above", Description: "an emptied log can restart at a higher index, as it does after a snapshot", Source: snapshot, check: restartAt(5000)},
		{Name: "restart-below", Description: "an emptied log can restart at a lower index", Source: promised, check: restartBelow},
	}
}

func overwrite(last uint64) func(*lab) error {
	return func(l *lab) error {
		return l.lasting(
			func(s logstore.Store) error {
				return errors.Join(
					s.StoreLogs(entries(1, 10, 1)),
					s.DeleteRange(6, 10),
					s.StoreLogs(entries(6, last, 2)))
			},
			func(s logstore.Store) error {
				return errors.Join(has(s, slices.Concat(entries(1, 5, 1), entries(6, last, 2))...), absent(s, last+1, last+2))
			})
	}
}

func overwriteReopened(l *lab) error {
	return l.steps(
		func(s logstore.Store) error {
			return errors.Join(s.StoreLogs(entries(1, 10, 1)), has(s, entries(1, 10, 1)...))
		},
		func(s logstore.Store) error { return errors.Join(has(s, entries(1, 10, 1)...), s.DeleteRange(6, 10)) },
		func(s logstore.Store) error {
			return errors.Join(has(s, entries(1, 5, 1)...), s.StoreLogs(entries(6, 8, 2)))
		},
		having(slices.Concat(entries(1, 5, 1), entries(6, 8, 2))...))
}

func restartAt(index uint64) func(*lab) error {
	return func(l *lab) error {
		return l.lasting(
			func(s logstore.Store) error {
				return errors.Join(
					s.StoreLogs(entries(100, 110, 1)),
					s.DeleteRange(100, 110),
					s.StoreLogs(entries(index, index+3, 2)))
			},
			func(s logstore.Store) error {
				return errors.Join(has(s, entries(index, index+3, 2)...), absent(s, 110))
			})
	}
}

func restartBelow(l *lab) error {
	if err := restartAt(50)(l); err != nil || l.volatile {
		return err
	}
	return l.steps(
		func(s logstore.Store) error { return s.DeleteRange(50, 53) },
		storing(entries(3, 4, 3)...),
		having(entries(3, 4, 3)...))
}
