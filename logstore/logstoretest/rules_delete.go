package logstoretest

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

func deleteRules() []Rule {
	const (
		compacts = "snapshot.go:compactLogsWithTrailing"
		diverges = "raft.go:appendEntries"
		recovers = "api.go:RecoverCluster"
	)
	return []Rule{
		{Name: "delete-empty", Says: "DeleteRange(0, 0) on an empty store succeeds", Relies: recovers, check: deleteEmpty},
		{Name: "delete-prefix", Says: "DeleteRange of a prefix includes both bounds", Relies: compacts, check: deleting(1, 4, 5, 10)},
		{Name: "delete-suffix", Says: "DeleteRange of a suffix includes both bounds", Relies: diverges, check: deleting(8, 10, 1, 7)},
		{Name: "delete-all", Says: "DeleteRange of the whole log leaves the store empty", Relies: "snapshot.go:removeOldLogs", check: deleting(1, 10, 1, 0)},
		{Name: "delete-first", Says: "DeleteRange can delete only the first entry", Relies: compacts, check: deleting(1, 1, 2, 10)},
		{Name: "delete-last", Says: "DeleteRange can delete only the last entry", Relies: diverges, check: deleting(10, 10, 1, 9)},
		{Name: "delete-below", Says: "DeleteRange may start before the first entry", Relies: "logstore/logstore.go:Store", check: deleting(0, 4, 5, 10)},
		{Name: "delete-above", Says: "DeleteRange may end after the last entry, as it does on a follower after a failed append", Relies: diverges, check: deleting(8, 12, 1, 7)},
		{Name: "delete-every-index", Says: "DeleteRange from 0 to the maximum uint64 leaves the store empty", Relies: "logstore/logstore.go:Store", check: deleting(0, math.MaxUint64, 1, 0)},
		{Name: "delete-absent", Says: "DeleteRange of missing entries succeeds and changes nothing", Relies: diverges, check: deleting(11, 20, 1, 10)},
		{Name: "delete-inverted", Says: "DeleteRange with reversed bounds changes nothing", Relies: "logstore/logstore.go:Store", check: deletingInverted},
		{Name: "delete-prefix-across", Says: "a prefix is deleted exactly, even if it spans segments, blocks or pages", Relies: compacts, check: cutAcross(func(s logstore.Store) error { return s.DeleteRange(1, 77) }, 78, 160)},
		{Name: "delete-suffix-across", Says: "a suffix is deleted exactly, even if it spans segments, blocks or pages", Relies: diverges, check: cutAcross(func(s logstore.Store) error { return s.DeleteRange(78, 160) }, 1, 77)},
		{Name: "delete-large", Says: "DeleteRange of thousands of entries deletes all of them", Relies: compacts, check: deleteLarge},
		{Name: "delete-stepwise", Says: "repeatedly truncating both ends leaves the middle intact", Relies: compacts, check: deleteStepwise},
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
				var gone []uint64
				for i := uint64(1); i <= 10; i++ {
					if i < from || i > to {
						gone = append(gone, i)
					}
				}
				return errors.Join(has(s, entries(from, to, 1)...), absent(s, gone...))
			})
	}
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

// cutAcross cuts a log of 640 KiB, which spans several segments, blocks or pages in any
// store, and expects the range [from, to] to remain.
func cutAcross(cut func(logstore.Store) error, from, to uint64) func(*lab) error {
	return func(l *lab) error {
		var logs []*raft.Log
		for i := uint64(1); i <= 160; i++ {
			e := entry(i, 1)
			e.Data = append(e.Data, make([]byte, 4<<10)...)
			logs = append(logs, e)
		}
		return l.lasting(
			func(s logstore.Store) error {
				for i := 0; i < len(logs); i += 8 {
					if err := storing(logs[i : i+8]...)(s); err != nil {
						return err
					}
				}
				return cut(s)
			},
			func(s logstore.Store) error {
				for i := uint64(1); i <= 160; i++ {
					if i >= from && i <= to {
						continue
					}
					if err := absent(s, i); err != nil {
						return err
					}
				}
				return has(s, logs[from-1:to]...)
			})
	}
}

func deleteLarge(l *lab) error {
	const n = 6000
	return l.lasting(
		func(s logstore.Store) error {
			for i := uint64(1); i <= n; i += 500 {
				if err := s.StoreLogs(entries(i, i+499, 1)); err != nil {
					return err
				}
			}
			return errors.Join(s.DeleteRange(1, n/2), s.DeleteRange(n-9, n))
		},
		func(s logstore.Store) error {
			for i := uint64(1); i <= n/2; i++ {
				if err := absent(s, i); err != nil {
					return err
				}
			}
			return has(s, entries(n/2+1, n-10, 1)...)
		})
}

func deleteStepwise(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			if err := s.StoreLogs(entries(1, 40, 1)); err != nil {
				return err
			}
			for i := uint64(1); i <= 15; i++ {
				if err := errors.Join(s.DeleteRange(i, i), s.DeleteRange(41-i, 41-i)); err != nil {
					return fmt.Errorf("step %d: %w", i, err)
				}
			}
			return nil
		},
		having(entries(16, 25, 1)...))
}

// reappendRules cover appending to a log after part of it was removed.
func reappendRules() []Rule {
	const diverges, snapshot = "raft.go:appendEntries", "raft.go:installSnapshot"
	return []Rule{
		{Name: "append-after-prefix", Says: "appends continue at the end after a prefix is deleted, with or without reopening", Relies: diverges, check: appendAfterPrefix},
		{Name: "overwrite", Says: "entries stored after a suffix is deleted replace the old ones", Relies: diverges, check: overwrite(12)},
		{Name: "overwrite-shorter", Says: "deleted entries do not reappear after a shorter suffix replaces them", Relies: diverges, check: overwrite(8)},
		{Name: "overwrite-reopened", Says: "a suffix can be replaced after reopening", Relies: diverges, check: overwriteReopened},
		{Name: "overwrite-often", Says: "successive leaders can each replace the suffix", Relies: diverges, check: overwriteOften},
		{Name: "restart-same", Says: "an emptied log can restart at its original first index", Relies: snapshot, check: restartAt(100)},
		{Name: "restart-above", Says: "an emptied log can restart at a higher index, as it does after a snapshot", Relies: snapshot, check: restartAt(5000)},
		{Name: "restart-below", Says: "an emptied log can restart at a lower index", Relies: "raft.go:restoreUserSnapshot", check: restartAt(3)},
		{Name: "restart-reopened", Says: "an emptied log can restart at any index after reopening", Relies: snapshot, check: restartReopened},
	}
}

func appendAfterPrefix(l *lab) error {
	return l.steps(
		func(s logstore.Store) error {
			return errors.Join(s.StoreLogs(entries(1, 10, 1)), s.DeleteRange(1, 4), s.StoreLogs(entries(11, 12, 1)), has(s, entries(5, 12, 1)...))
		},
		func(s logstore.Store) error {
			return errors.Join(s.StoreLogs(entries(13, 14, 1)), has(s, entries(5, 14, 1)...))
		},
		having(entries(5, 14, 1)...))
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

func overwriteOften(l *lab) error {
	const leaders = 12
	return l.lasting(
		func(s logstore.Store) error {
			if err := s.StoreLogs(entries(1, 10, 1)); err != nil {
				return err
			}
			for term := uint64(2); term <= leaders; term++ {
				if err := errors.Join(s.DeleteRange(6, 10), s.StoreLogs(entries(6, 10, term))); err != nil {
					return fmt.Errorf("term %d: %w", term, err)
				}
			}
			return nil
		},
		having(slices.Concat(entries(1, 5, 1), entries(6, 10, leaders))...))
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

func restartReopened(l *lab) error {
	return l.steps(
		func(s logstore.Store) error {
			return errors.Join(s.StoreLogs(entries(100, 110, 1)), s.DeleteRange(100, 110))
		},
		func(s logstore.Store) error { return errors.Join(has(s), s.StoreLogs(entries(7000, 7003, 2))) },
		func(s logstore.Store) error {
			return errors.Join(has(s, entries(7000, 7003, 2)...), s.DeleteRange(7000, 7003))
		},
		func(s logstore.Store) error { return errors.Join(has(s), s.StoreLogs(entries(50, 51, 3))) },
		having(entries(50, 51, 3)...))
}
