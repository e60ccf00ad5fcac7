package migrate_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/migrate"
	"github.com/forkbikash/keyval/storage/pebblestore"
	"github.com/forkbikash/keyval/storage/walstore"
)

var durable = map[string]logstore.Opener{
	"bolt": boltstore.Open, "wal": walstore.Open, "pebble": pebblestore.Open,
}

func mustDo(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, opener logstore.Opener, dir string, o logstore.Options) logstore.Store {
	t.Helper()
	s, err := opener(dir, o)
	mustDo(t, err)
	t.Cleanup(func() { mustDo(t, s.Close()) })
	return s
}

// entry returns an entry with every field set, to values that differ from its neighbors'.
func entry(index uint64) *raft.Log {
	e := &raft.Log{
		Index: index, Term: 1 + index/10, Type: raft.LogType(index % 4),
		Data:       fmt.Appendf(nil, "data of %d", index),
		AppendedAt: time.Unix(1_700_000_000, int64(index)),
	}
	switch index % 3 {
	case 0:
		e.Extensions = []byte{0, byte(index)}
	case 1:
		e.Data = nil
	}
	return e
}

func fill(t *testing.T, s logstore.Store, low, high uint64) {
	t.Helper()
	const batch = 500
	for low <= high {
		var logs []*raft.Log
		for ; low <= high && len(logs) < batch; low++ {
			logs = append(logs, entry(low))
		}
		mustDo(t, s.StoreLogs(logs))
	}
}

func vote(t *testing.T, s logstore.Store, term uint64, candidate string) {
	t.Helper()
	mustDo(t, s.SetUint64([]byte("CurrentTerm"), term))
	mustDo(t, s.SetUint64([]byte("LastVoteTerm"), term))
	mustDo(t, s.Set([]byte("LastVoteCand"), []byte(candidate)))
}

func mustNewest(t *testing.T, s logstore.Store) migrate.Span {
	t.Helper()
	span, err := migrate.Newest(t.Context(), s)
	mustDo(t, err)
	return span
}

// mustCopy copies the contents of from, and verifies the copy.
func mustCopy(t *testing.T, from, to logstore.Store) {
	t.Helper()
	span := mustNewest(t, from)
	var told uint64
	report := func(done uint64) {
		if done < told || done > span.Len() {
			t.Errorf("told of %d entries after %d, of %d", done, told, span.Len())
		}
		told = done
	}
	mustDo(t, migrate.Copy(t.Context(), from, to, span, report))
	if told != span.Len() {
		t.Errorf("told of %d entries in the end, of %d", told, span.Len())
	}
	mustDo(t, migrate.Verify(t.Context(), from, to, span, nil))
}

// wantSpan reads the log without using the code under test.
func wantSpan(t *testing.T, s logstore.Store, low, high uint64) {
	t.Helper()
	first, err := s.FirstIndex()
	mustDo(t, err)
	last, err := s.LastIndex()
	mustDo(t, err)
	if first != low || last != high {
		t.Fatalf("got entries %d to %d, want %d to %d", first, last, low, high)
	}
	for i := low; i <= high && i > 0; i++ {
		var got raft.Log
		mustDo(t, s.GetLog(i, &got))
		want := entry(i)
		if got.Index != want.Index || got.Term != want.Term || got.Type != want.Type || string(got.Data) != string(want.Data) ||
			string(got.Extensions) != string(want.Extensions) || !got.AppendedAt.Equal(want.AppendedAt) {
			t.Fatalf("got entry %+v, want %+v", got, *want)
		}
	}
}

func TestEveryPair(t *testing.T) {
	for fromName, fromOpen := range durable {
		for toName, toOpen := range durable {
			if fromName == toName {
				continue
			}
			t.Run(fromName+" to "+toName, func(t *testing.T) {
				for _, c := range []struct {
					name      string
					low, high uint64
					voted     bool
				}{
					{"a node that voted", 1, 40, true},
					{"a log without its head", 7, 40, true},
					{"one entry", 9, 9, false},
					{"an empty log of a node that voted", 0, 0, true},
					{"nothing at all", 0, 0, false},
				} {
					t.Run(c.name, func(t *testing.T) {
						source, target := t.TempDir(), t.TempDir()
						from := guard.Wrap(open(t, fromOpen, source, logstore.Options{}), nil)
						if c.high > 0 {
							fill(t, from, c.low, c.high)
						}
						if c.voted {
							vote(t, from, 5, "node1")
						}
						unguarded, err := toOpen(target, logstore.Options{})
						mustDo(t, err)
						mustCopy(t, from, guard.Wrap(unguarded, nil))
						mustDo(t, unguarded.Close())

						to := guard.Wrap(open(t, toOpen, target, logstore.Options{ReadOnly: true}), nil)
						wantSpan(t, to, c.low, c.high)
						st, err := migrate.ReadState(to)
						mustDo(t, err)
						want := migrate.State{}
						if c.voted {
							want = migrate.State{Term: 5, Voted: true, VoteTerm: 5, Candidate: "node1"}
						}
						if st != want {
							t.Errorf("got %v, want %v", st, want)
						}
					})
				}
			})
		}
	}
}

func TestLargeLog(t *testing.T) {
	from, to := open(t, walstore.Open, t.TempDir(), logstore.Options{}), open(t, boltstore.Open, t.TempDir(), logstore.Options{})
	fill(t, from, 3, 10_002)
	vote(t, from, 2000, "node1")
	mustCopy(t, from, to)
	wantSpan(t, to, 3, 10_002)
}

// A guarded vote is one record that only the guard understands. Either side may or may not use the
// guard.
func TestVoteThroughTheGuard(t *testing.T) {
	unguarded := func(s logstore.Store) logstore.Store { return s }
	guarded := func(s logstore.Store) logstore.Store { return guard.Wrap(s, nil) }
	for name, wrap := range map[string]struct {
		from, to func(logstore.Store) logstore.Store
	}{
		"both": {guarded, guarded}, "put on": {unguarded, guarded}, "taken off": {guarded, unguarded}, "neither": {unguarded, unguarded},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := wrap.from(memstore.New()), wrap.to(memstore.New())
			vote(t, from, 3, "node1")
			vote(t, from, 4, "node2")
			mustDo(t, from.SetUint64([]byte("CurrentTerm"), 6))
			mustCopy(t, from, to)
			st, err := migrate.ReadState(to)
			mustDo(t, err)
			if want := (migrate.State{Term: 6, Voted: true, VoteTerm: 4, Candidate: "node2"}); st != want {
				t.Errorf("got %v, want %v", st, want)
			}
		})
	}
}

// An unguarded store that was interrupted during its first vote has a term without a candidate. That
// vote was never sent.
func TestVoteWithoutACandidate(t *testing.T) {
	from, to := memstore.New(), guard.Wrap(memstore.New(), nil)
	mustDo(t, from.SetUint64([]byte("CurrentTerm"), 3))
	mustDo(t, from.SetUint64([]byte("LastVoteTerm"), 3))
	mustCopy(t, from, to)
	if st, err := migrate.ReadState(to); err != nil || st != (migrate.State{Term: 3}) {
		t.Errorf("got %v, %v", st, err)
	}
}

func TestNewest(t *testing.T) {
	for _, c := range []struct {
		name string
		has  [][2]uint64
		want migrate.Span
	}{
		{"empty", nil, migrate.Span{}},
		{"whole", [][2]uint64{{1, 9}}, migrate.Span{First: 1, Last: 9}},
		{"a gap", [][2]uint64{{1, 9}, {20, 30}}, migrate.Span{First: 20, Last: 30}},
		{"several gaps", [][2]uint64{{1, 9}, {20, 30}, {32, 32}}, migrate.Span{First: 32, Last: 32}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := memstore.New()
			for _, run := range c.has {
				fill(t, s, run[0], run[1])
			}
			if got := mustNewest(t, s); got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

// A log with a gap can be copied to a monotonic store: the entries above the gap are
// copied.
func TestGapToContiguousStore(t *testing.T) {
	for _, name := range []string{"bolt", "pebble"} {
		t.Run(name, func(t *testing.T) {
			from := open(t, durable[name], t.TempDir(), logstore.Options{})
			fill(t, from, 1, 9)
			fill(t, from, 20, 30)
			to := open(t, walstore.Open, t.TempDir(), logstore.Options{})
			mustCopy(t, from, to)
			wantSpan(t, to, 20, 30)
		})
	}
}

// lying is a log that returns wrong entries.
type lying struct {
	logstore.Store
	at  uint64
	lie func(*raft.Log) error
}

func (l lying) GetLog(index uint64, e *raft.Log) error {
	if err := l.Store.GetLog(index, e); err != nil || index != l.at {
		return err
	}
	return l.lie(e)
}

var errDisk = errors.New("disk on fire")

func TestNewestRejectsInvalidLog(t *testing.T) {
	for _, c := range []struct {
		name string
		lie  func(*raft.Log) error
		want error
	}{
		{"another index", func(e *raft.Log) error { e.Index++; return nil }, migrate.ErrOrder},
		{"a term that goes back", func(e *raft.Log) error { e.Term = 99; return nil }, migrate.ErrOrder},
		{"an error", func(*raft.Log) error { return errDisk }, errDisk},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := memstore.New()
			fill(t, s, 1, 30)
			if span, err := migrate.Newest(t.Context(), lying{s, 15, c.lie}); !errors.Is(err, c.want) {
				t.Errorf("got %v, %v, want %v", span, err, c.want)
			}
		})
	}
	s := memstore.New()
	fill(t, s, 1, 30)
	missing := lying{s, 30, func(*raft.Log) error { return raft.ErrLogNotFound }}
	if span, err := migrate.Newest(t.Context(), missing); err == nil {
		t.Errorf("a log without its last entry: got %v", span)
	}
}

func TestCancelled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	from, to := memstore.New(), memstore.New()
	fill(t, from, 1, 9)
	span := migrate.Span{First: 1, Last: 9}
	if _, err := migrate.Newest(ctx, from); !errors.Is(err, context.Canceled) {
		t.Errorf("Newest: got %v", err)
	}
	if err := migrate.Copy(ctx, from, to, span, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("Copy: got %v", err)
	}
	mustCopy(t, from, to)
	if err := migrate.Verify(ctx, from, to, span, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("Verify: got %v", err)
	}
}

// An earlier copy may have left anything, because the node may have served since.
func TestResume(t *testing.T) {
	for _, c := range []struct {
		name string
		left func(*testing.T, logstore.Store)
	}{
		{"half", func(t *testing.T, s logstore.Store) { fill(t, s, 5, 20) }},
		{"all", func(t *testing.T, s logstore.Store) { fill(t, s, 5, 40) }},
		{"more", func(t *testing.T, s logstore.Store) { fill(t, s, 5, 60) }},
		{"an older head", func(t *testing.T, s logstore.Store) { fill(t, s, 1, 20) }},
		{"a later head", func(t *testing.T, s logstore.Store) { fill(t, s, 9, 20) }},
		{"a tail that was replaced since", func(t *testing.T, s logstore.Store) {
			fill(t, s, 5, 15)
			for i := uint64(16); i <= 50; i++ {
				mustDo(t, s.StoreLog(&raft.Log{Index: i, Term: 2, Data: []byte("never committed")}))
			}
		}},
		{"an older vote", func(t *testing.T, s logstore.Store) { vote(t, s, 2, "node9") }},
	} {
		for name, target := range map[string]func(*testing.T) logstore.Store{
			"mem": func(*testing.T) logstore.Store { return memstore.New() },
			"wal": func(t *testing.T) logstore.Store { return open(t, walstore.Open, t.TempDir(), logstore.Options{}) },
		} {
			t.Run(c.name+" in "+name, func(t *testing.T) {
				from, to := memstore.New(), target(t)
				fill(t, from, 5, 40)
				vote(t, from, 7, "node1")
				c.left(t, to)
				mustCopy(t, from, to)
				wantSpan(t, to, 5, 40)
			})
		}
	}
}

// dying is a store whose writes fail from the n-th on, as if the process had been killed there. A
// failed write may or may not have taken effect.
type dying struct {
	logstore.Store
	left int
	done bool
}

func (d *dying) write(do func() error) error {
	d.left--
	switch {
	case d.left > 0:
		return do()
	case d.left == 0 && d.done:
		return errors.Join(do(), errDisk)
	}
	return errDisk
}

func (d *dying) StoreLogs(logs []*raft.Log) error {
	return d.write(func() error { return d.Store.StoreLogs(logs) })
}

func (d *dying) DeleteRange(low, high uint64) error {
	return d.write(func() error { return d.Store.DeleteRange(low, high) })
}

func (d *dying) Set(key, value []byte) error {
	return d.write(func() error { return d.Store.Set(key, value) })
}

func (d *dying) SetUint64(key []byte, value uint64) error {
	return d.write(func() error { return d.Store.SetUint64(key, value) })
}

func TestFailureAtEachWrite(t *testing.T) {
	const last = 1700 // several batches
	for _, done := range []bool{false, true} {
		for n := 1; ; n++ {
			from := memstore.New()
			fill(t, from, 5, last)
			vote(t, from, 500, "node1")
			disk := memstore.New()
			fill(t, disk, 5, 30)
			mustDo(t, disk.StoreLog(&raft.Log{Index: 31, Term: 1})) // something to delete
			span := mustNewest(t, from)
			err := migrate.Copy(t.Context(), from, guard.Wrap(&dying{Store: disk, left: n, done: done}, nil), span, nil)
			if err == nil {
				if n < 6 {
					t.Fatalf("got only %d writes", n-1)
				}
				break
			}
			if !errors.Is(err, errDisk) {
				t.Fatalf("write %d: got %v, want the error of the disk", n, err)
			}
			wantSpan(t, from, 5, last)
			mustCopy(t, from, guard.Wrap(disk, nil))
			wantSpan(t, disk, 5, last)
		}
	}
}

func TestVerifyFindsEveryDifference(t *testing.T) {
	change := func(index uint64, f func(*raft.Log)) func(*testing.T, logstore.Store) {
		return func(t *testing.T, s logstore.Store) {
			e := entry(index)
			f(e)
			mustDo(t, s.StoreLog(e))
		}
	}
	for _, c := range []struct {
		name string
		do   func(*testing.T, logstore.Store)
		want string
	}{
		{"another term", change(12, func(e *raft.Log) { e.Term++ }), "entry 12"},
		{"another type", change(12, func(e *raft.Log) { e.Type++ }), "entry 12"},
		{"other data", change(12, func(e *raft.Log) { e.Data[0]++ }), "entry 12"},
		{"other extensions", change(12, func(e *raft.Log) { e.Extensions[0]++ }), "entry 12"},
		{"another time", change(12, func(e *raft.Log) { e.AppendedAt = e.AppendedAt.Add(1) }), "entry 12"},
		{"the last entry missing", func(t *testing.T, s logstore.Store) { mustDo(t, s.DeleteRange(20, 20)) }, "5 to 19, not 5 to 20"},
		{"the first entry missing", func(t *testing.T, s logstore.Store) { mustDo(t, s.DeleteRange(5, 5)) }, "6 to 20, not 5 to 20"},
		{"one missing", func(t *testing.T, s logstore.Store) { mustDo(t, s.DeleteRange(8, 8)) }, "lacks entry 8"},
		{"one too many", func(t *testing.T, s logstore.Store) { fill(t, s, 21, 21) }, "5 to 21, not 5 to 20"},
		{"another term seen", func(t *testing.T, s logstore.Store) { mustDo(t, s.SetUint64([]byte("CurrentTerm"), 8)) }, "term 8"},
		{"another vote", func(t *testing.T, s logstore.Store) { vote(t, s, 7, "node2") }, "node2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			from, to := memstore.New(), memstore.New()
			fill(t, from, 5, 20)
			vote(t, from, 7, "node1")
			mustCopy(t, from, to)
			c.do(t, to)
			err := migrate.Verify(t.Context(), from, to, migrate.Span{First: 5, Last: 20}, nil)
			if !errors.Is(err, migrate.ErrDiffers) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want ErrDiffers with %q", err, c.want)
			}
		})
	}
}

// A vote in the target that the source never cast cannot be removed.
func TestExtraVoteInTarget(t *testing.T) {
	from, to := memstore.New(), memstore.New()
	vote(t, to, 2, "node9")
	mustDo(t, migrate.Copy(t.Context(), from, to, migrate.Span{}, nil))
	if err := migrate.Verify(t.Context(), from, to, migrate.Span{}, nil); !errors.Is(err, migrate.ErrDiffers) {
		t.Errorf("got %v, want ErrDiffers", err)
	}
}

// raft-wal reads a missing key as an empty value, which is not a vote.
func TestCopyWithoutVoteToAndFromRaftWAL(t *testing.T) {
	plain := open(t, func(dir string, _ logstore.Options) (logstore.Store, error) {
		return wal.Open(dir, wal.WithSegmentSize(1<<16))
	}, t.TempDir(), logstore.Options{})
	from, to := memstore.New(), memstore.New()
	fill(t, from, 1, 3)
	mustCopy(t, from, plain)
	mustCopy(t, plain, to)
	if got, err := migrate.ReadState(to); err != nil || got != (migrate.State{}) {
		t.Errorf("got %v, error %v; want no term and no vote", got, err)
	}
}

func TestKeepsTheNodesOwnValues(t *testing.T) {
	// These two stores encode numbers differently.
	from, to := open(t, boltstore.Open, t.TempDir(), logstore.Options{}), open(t, walstore.Open, t.TempDir(), logstore.Options{})
	copyChanged := func(key string) {
		t.Helper()
		if err := migrate.Verify(t.Context(), from, to, migrate.Span{}, nil); !errors.Is(err, migrate.ErrDiffers) || !strings.Contains(err.Error(), key) {
			t.Errorf("before the copy: got %v, want a difference in %s", err, key)
		}
		mustCopy(t, from, to)
	}
	for _, key := range []string{"keyval/Purged", "keyval/Copy", "keyval/Lease", "UsesClusterCA"} {
		for _, want := range []uint64{7, 0} {
			mustDo(t, from.SetUint64([]byte(key), want))
			copyChanged(key)
			if got, err := to.GetUint64([]byte(key)); got != want || err != nil {
				t.Errorf("%s: got %d and %v, want %d", key, got, err, want)
			}
		}
	}
	mustDo(t, from.Set([]byte("JoinedCluster"), []byte("c1")))
	copyChanged("JoinedCluster")
	if got, err := to.Get([]byte("JoinedCluster")); string(got) != "c1" || err != nil {
		t.Errorf("JoinedCluster: got %q and %v, want c1", got, err)
	}
}
