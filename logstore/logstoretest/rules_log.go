package logstoretest

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

func logRules() []Rule {
	return []Rule{
		{Name: "empty-bounds", Description: "FirstIndex and LastIndex of an empty store return 0 and no error", Reason: "Raft recognizes a new node by it.", Source: "api.go:HasExistingState", check: emptyBounds},
		{Name: "empty-get", Description: "GetLog on an empty store returns raft.ErrLogNotFound, unwrapped", Reason: "Raft compares the error with ==, and then sends the follower a snapshot instead.", Source: "replication.go:replicateTo", check: emptyGet},
		{Name: "one-entry", Description: "an entry stored with StoreLog can be read back", Source: "api.go:BootstrapCluster", check: oneEntry},
		{Name: "log-miss", Description: "GetLog after the end of the log returns raft.ErrLogNotFound, unwrapped", Source: "replication.go:replicateTo", check: logMiss},
		{Name: "miss-extremes", Description: "GetLog of index 0 or of the maximum uint64 returns raft.ErrLogNotFound, unwrapped", Source: promised, check: missExtremes},
		{Name: "first-index", Description: "a log may start at any index, as it does after a snapshot", Source: "raft.go:appendEntries", check: beginsAnywhere},
		{Name: "batch", Description: "all entries of a batch can be read back", Source: "raft.go:dispatchLogs", check: storedTogether(10)},
		{Name: "empty-batch", Description: "storing an empty batch succeeds and changes nothing", Source: "logstore/logstore.go:Store", check: emptyBatch},
	}
}

func emptyBounds(l *lab) error {
	return l.lasting(
		func(logstore.Store) error { return nil },
		func(s logstore.Store) error { return bounded(s, 0, 0) })
}

func emptyGet(l *lab) error {
	return l.lasting(
		func(logstore.Store) error { return nil },
		func(s logstore.Store) error { return lacks(s, 1, 1000) })
}

func oneEntry(l *lab) error {
	e := entry(1, 1)
	return l.lasting(
		func(s logstore.Store) error { return s.StoreLog(e) },
		func(s logstore.Store) error {
			var got raft.Log
			return errors.Join(bounded(s, 1, 1), s.GetLog(1, &got), sameCore(&got, e))
		})
}

func logMiss(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			for i := uint64(1); i <= 20; i++ {
				if err := s.StoreLog(entry(i, 1)); err != nil {
					return err
				}
			}
			return nil
		},
		func(s logstore.Store) error { return lacks(s, 21, 1000) })
}

func missExtremes(l *lab) error {
	missing := func(s logstore.Store) error { return lacks(s, 0, 1<<63, math.MaxUint64) }
	return l.lasting(func(s logstore.Store) error { return errors.Join(missing(s), s.StoreLog(entry(1, 1))) }, missing)
}

func beginsAnywhere(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			return errors.Join(s.StoreLog(entry(5000, 3)), s.StoreLog(entry(5001, 3)))
		},
		func(s logstore.Store) error {
			return errors.Join(hasCore(s, entries(5000, 5001, 3)...), lacks(s, 1, 10, 4999))
		})
}

func storedTogether(n uint64) func(*lab) error {
	return func(l *lab) error {
		logs := entries(1, n, 2)
		return l.lasting(storing(logs...), havingCore(logs...))
	}
}

func emptyBatch(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			return errors.Join(s.StoreLogs(nil), s.StoreLogs([]*raft.Log{}), hasCore(s), s.StoreLog(entry(1, 1)), s.StoreLogs(nil))
		},
		havingCore(entry(1, 1)))
}

func fieldRules() []Rule {
	d, at := []byte("data"), time.Unix(1700000000, 0)
	return []Rule{
		{Name: "appended-at-zero", Description: "a zero AppendedAt is read back as zero", Source: promised, check: zeroTime},
		{Name: "term", Description: "the term is preserved", Source: "raft.go:appendEntries", check: keeps(
			&raft.Log{Term: 1, Data: d}, &raft.Log{Term: 1 << 40, Data: d})},
		{Name: "term-largest", Description: "the term is preserved, up to the maximum uint64", Source: promised, check: keeps(
			&raft.Log{Term: math.MaxUint64, Data: d})},
		{Name: "type", Description: "every entry type is preserved", Source: "raft.go:processConfigurationLogEntry", check: keepsTypes},
		{Name: "data-empty", Description: "an entry may have no data", Source: "raft.go:runLeader", check: keeps(
			&raft.Log{Term: 1, Type: raft.LogNoop}, &raft.Log{Term: 1, Data: []byte{}})},
		{Name: "data-bytes", Description: "data may contain arbitrary bytes", Source: "api.go:ApplyLog", check: keeps(
			&raft.Log{Term: 1, Data: []byte{0}}, &raft.Log{Term: 1, Data: allBytes()}, &raft.Log{Term: 1, Data: []byte("end\n\r\x00\x00")})},
		{Name: "data-large", Description: "a 1 MiB entry can be read back", Source: "api.go:ApplyLog", check: keepsLarge},
		{Name: "extensions", Description: "Extensions are preserved and may contain arbitrary bytes", Reason: "All nodes must have the same entries. keyval keeps a checksum in Extensions, and a node refuses to start on a store that drops them.", Source: "api.go:ApplyLog", check: keeps(
			&raft.Log{Term: 1, Data: d}, &raft.Log{Term: 1, Extensions: []byte{}}, &raft.Log{Term: 1, Extensions: allBytes()})},
		{Name: "appended-at", Description: "AppendedAt is preserved", Source: promised, check: keepsAs(sameWithTime,
			&raft.Log{Term: 1, AppendedAt: at}, &raft.Log{Term: 1, AppendedAt: at.In(time.FixedZone("east", 5*3600+1800))})},
		{Name: "appended-at-nano", Description: "AppendedAt is preserved to the nanosecond", Source: promised, check: keepsAs(sameWithTime,
			&raft.Log{Term: 1, AppendedAt: at.Add(1)}, &raft.Log{Term: 1, AppendedAt: at.Add(987654321)})},
		{Name: "get-reused", Description: "GetLog overwrites every field of its argument", Source: promised, check: getReused},
	}
}

func allBytes() []byte {
	b := make([]byte, 256)
	for i := range b {
		b[i] = byte(i)
	}
	return b
}

func keepsLarge(l *lab) error {
	return keeps(&raft.Log{Term: 1, Data: bytes.Repeat([]byte{0, 0xff, 7, 3}, 1<<18)})(l)
}

// keeps stores the entries together, at 1 and up, and wants them back.
func keeps(logs ...*raft.Log) func(*lab) error { return keepsAs(sameEntry, logs...) }

func keepsAs(same func(got, want *raft.Log) error, logs ...*raft.Log) func(*lab) error {
	return func(l *lab) error {
		var numbered []*raft.Log
		for i, e := range logs {
			e = cloneEntry(e) // checks run in parallel
			e.Index = uint64(i) + 1
			numbered = append(numbered, e)
		}
		return l.lasting(storing(numbered...), func(s logstore.Store) error { return hasAs(s, same, numbered) })
	}
}

func keepsTypes(l *lab) error {
	var logs []*raft.Log
	for kind := raft.LogCommand; kind <= raft.LogConfiguration; kind++ {
		logs = append(logs, &raft.Log{Term: 1, Type: kind, Data: []byte("d")})
	}
	return keeps(logs...)(l)
}

func zeroTime(l *lab) error {
	return l.lasting(
		storing(&raft.Log{Index: 1, Term: 1, Data: []byte("data")}),
		func(s logstore.Store) error {
			var got raft.Log
			if err := s.GetLog(1, &got); err != nil {
				return err
			}
			if !got.AppendedAt.IsZero() {
				return fmt.Errorf("got AppendedAt %v, want the zero time", got.AppendedAt)
			}
			return nil
		})
}

func getReused(l *lab) error {
	bare := &raft.Log{Index: 1, Term: 1}
	return l.lasting(storing(bare), func(s logstore.Store) error {
		used := raft.Log{Index: 99, Term: 99, Type: 99, Data: []byte("used"), Extensions: []byte("used"), AppendedAt: time.Unix(1, 1)}
		return errors.Join(s.GetLog(1, &used), sameWithTime(&used, bare))
	})
}

func gapRules() []Rule {
	return []Rule{
		{Name: "gap", Description: "a store that is not monotonic accepts a gap, such as the one left by restoring a user snapshot", Reason: "After a snapshot is restored, Raft skips indexes. A store that cannot accept that adds the method IsMonotonic, and Raft then empties the log first.", Source: "raft.go:restoreUserSnapshot", check: gapTaken},
		{Name: "gap-miss", Description: "GetLog within a gap returns raft.ErrLogNotFound, unwrapped", Source: "replication.go:setPreviousLog", check: gapMiss},
		{Name: "gap-refused", Description: "a monotonic store rejects a gap", Source: promised, check: gapRefused},
		{Name: "gap-refused-whole", Description: "when a batch is rejected because it contains a gap, none of its entries is stored", Source: promised, check: gapRefusedWhole},
		{Name: "monotonic-steady", Description: "IsMonotonic always returns the same value", Source: promised, check: monotonicSteady},
	}
}

// isMonotonic asks as Raft does.
func isMonotonic(s logstore.Store) bool {
	m, ok := s.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

func gapTaken(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			if isMonotonic(s) {
				return nil
			}
			if err := s.StoreLogs(entries(1, 3, 1)); err != nil {
				return err
			}
			if err := s.StoreLogs(entries(7, 9, 1)); err != nil {
				return fmt.Errorf("storing 7 to 9 after 3 failed although IsMonotonic is false: %w", err)
			}
			return nil
		},
		func(s logstore.Store) error {
			if isMonotonic(s) {
				return nil
			}
			for _, i := range []uint64{1, 3, 7, 9} {
				if err := s.GetLog(i, new(raft.Log)); err != nil {
					return fmt.Errorf("GetLog(%d): %w", i, err)
				}
			}
			return bounded(s, 1, 9)
		})
}

func gapMiss(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			if isMonotonic(s) {
				return nil
			}
			return errors.Join(s.StoreLogs(entries(1, 3, 1)), s.StoreLogs(entries(7, 9, 1)))
		},
		func(s logstore.Store) error {
			if isMonotonic(s) {
				return nil
			}
			return errors.Join(lacks(s, 4, 5, 6), has(s, append(entries(1, 3, 1), entries(7, 9, 1)...)...))
		})
}

func gapRefused(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			if err := s.StoreLogs(entries(1, 3, 1)); err != nil || !isMonotonic(s) {
				return err
			}
			for _, from := range []uint64{5, 7, 1 << 40} {
				if err := s.StoreLogs(entries(from, from+2, 1)); err == nil {
					return fmt.Errorf("storing %d after 3: got no error although IsMonotonic is true", from)
				}
			}
			return nil
		},
		having(entries(1, 3, 1)...))
}

func gapRefusedWhole(l *lab) error {
	return l.lasting(
		func(s logstore.Store) error {
			if err := s.StoreLogs(entries(1, 3, 1)); err != nil || !isMonotonic(s) {
				return err
			}
			if err := s.StoreLogs(append(entries(4, 5, 1), entries(7, 8, 1)...)); err == nil {
				return errors.New("storing 4, 5, 7 and 8: got no error although IsMonotonic is true")
			}
			return nil
		},
		having(entries(1, 3, 1)...))
}

func monotonicSteady(l *lab) error {
	var answers []bool
	ask := func(do func(logstore.Store) error) func(logstore.Store) error {
		return func(s logstore.Store) error {
			answers = append(answers, isMonotonic(s))
			err := do(s)
			answers = append(answers, isMonotonic(s))
			return err
		}
	}
	err := l.steps(
		ask(storing(entries(1, 10, 1)...)),
		ask(func(s logstore.Store) error { return s.DeleteRange(1, 10) }),
		ask(func(logstore.Store) error { return nil }))
	if err != nil {
		return err
	}
	for _, a := range answers {
		if a != answers[0] {
			return fmt.Errorf("IsMonotonic changed across storing, deleting and reopening: got %v", answers)
		}
	}
	return nil
}

// commitTracker is raft.CommitTrackingLogStore of hashicorp/raft v1.8.0. A store may
// implement it already, for programs built with v1.8.0.
type commitTracker interface {
	StageCommitIndex(uint64) error
	GetCommitIndex() (uint64, error)
}

func optionalRules() []Rule {
	return []Rule{
		{Name: "commit-index-empty", Description: "an empty store that tracks commits for hashicorp/raft v1.8 has commit index 0", Reason: "Only programs on hashicorp/raft v1.8 use raft.CommitTrackingLogStore.", Source: promised, check: tracking(
			func(logstore.Store, commitTracker) error { return nil }, exactly(0))},
		{Name: "commit-index", Description: "a staged commit index is stored with the next entries", Source: promised, check: tracking(
			func(s logstore.Store, c commitTracker) error {
				return errors.Join(s.StoreLogs(entries(1, 5, 1)), c.StageCommitIndex(5), s.StoreLogs(entries(6, 8, 1)))
			}, exactly(5))},
		{Name: "commit-index-bounded", Description: "the commit index never exceeds LastIndex", Source: promised, check: tracking(
			func(s logstore.Store, c commitTracker) error {
				return errors.Join(s.StoreLogs(entries(1, 5, 1)), c.StageCommitIndex(100), s.StoreLogs(entries(6, 8, 1)))
			}, func(got uint64) bool { return got <= 8 })},
	}
}

func exactly(want uint64) func(uint64) bool { return func(got uint64) bool { return got == want } }

// tracking checks the commit index after do, if the store tracks one.
func tracking(do func(logstore.Store, commitTracker) error, right func(uint64) bool) func(*lab) error {
	return func(l *lab) error {
		return l.lasting(
			func(s logstore.Store) error {
				if c, ok := s.(commitTracker); ok {
					return do(s, c)
				}
				return nil
			},
			func(s logstore.Store) error {
				c, ok := s.(commitTracker)
				if !ok {
					return nil
				}
				if got, err := c.GetCommitIndex(); err != nil || !right(got) {
					return fmt.Errorf("GetCommitIndex: got %d, error %v", got, err)
				}
				return nil
			})
	}
}
