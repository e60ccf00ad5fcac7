package guard

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/stable"
	"github.com/forkbikash/keyval/storage/memstore"
)

func open(s logstore.Store, d *fakeDisk, mode Mode) (logstore.Store, error) {
	opener := func(string, logstore.Options) (logstore.Store, error) { return diskStore{s, d.machine}, nil }
	return Opener(opener, Options{Mode: mode, Disk: d})("dir", logstore.Options{})
}

func logs(from, to, term uint64) []*raft.Log {
	var all []*raft.Log
	for i := from; i <= to; i++ {
		all = append(all, &raft.Log{Index: i, Term: term, Data: fmt.Appendf(nil, "%d/%d", i, term)})
	}
	return all
}

// step is a call to the store or, if it has none, a reopening in the named mode.
type step struct {
	name string
	do   func(logstore.Store) error
}

// aLife is a sequence of operations on a log.
var aLife = []step{
	{"append", func(s logstore.Store) error { return s.StoreLogs(logs(1, 6, 1)) }},
	{"see a term", seeTerm(2)},
	{"vote", voteIn(2)},
	{"cut the end", func(s logstore.Store) error { return s.DeleteRange(5, 6) }},
	{"append again", func(s logstore.Store) error { return s.StoreLogs(logs(5, 9, 2)) }},
	{"off", nil},
	{"see a term unguarded", seeTerm(3)},
	{"append unguarded", func(s logstore.Store) error { return s.StoreLogs(logs(10, 12, 3)) }},
	{"cut into the guarded", func(s logstore.Store) error { return s.DeleteRange(8, 12) }},
	{"append unguarded again", func(s logstore.Store) error { return s.StoreLogs(logs(8, 11, 4)) }},
	{"on", nil},
	{"vote again", voteIn(5)},
	{"append guarded", func(s logstore.Store) error { return s.StoreLogs(logs(12, 14, 5)) }},
	{"cut into the unguarded", func(s logstore.Store) error { return s.DeleteRange(10, 14) }},
	{"append guarded again", func(s logstore.Store) error { return s.StoreLogs(logs(10, 13, 6)) }},
	{"strict", nil},
	{"append strictly", func(s logstore.Store) error { return s.StoreLog(logs(14, 14, 6)[0]) }},
	{"cut the head", func(s logstore.Store) error { return s.DeleteRange(1, 3) }},
	{"cut everything", func(s logstore.Store) error { return s.DeleteRange(4, 14) }},
	{"go on above a snapshot", func(s logstore.Store) error { return s.StoreLogs(logs(100, 102, 7)) }},
	{"on", nil},
	{"append above a gap", func(s logstore.Store) error { return s.StoreLogs(logs(200, 201, 8)) }},
	{"cut down to the gap", func(s logstore.Store) error { return s.DeleteRange(150, 201) }},
	{"cut everything", func(s logstore.Store) error { return s.DeleteRange(0, 1000) }},
	{"go on lower", func(s logstore.Store) error { return s.StoreLogs(logs(3, 4, 9)) }},
}

func seeTerm(term uint64) func(logstore.Store) error {
	return func(s logstore.Store) error { return s.SetUint64([]byte("CurrentTerm"), term) }
}

func voteIn(term uint64) func(logstore.Store) error {
	return func(s logstore.Store) error {
		return errors.Join(s.SetUint64([]byte("LastVoteTerm"), term), s.Set([]byte("LastVoteCand"), fmt.Appendf(nil, "node%d", term)))
	}
}

// everything returns the contents of s, the term, and the vote.
func everything(s logstore.Store) (string, error) {
	all, err := contents(s)
	for _, key := range []string{"CurrentTerm", "LastVoteTerm"} {
		n, missing := s.GetUint64([]byte(key))
		if missing != nil && !stable.IsNotFound(missing) {
			return "", missing
		}
		all += fmt.Sprintf("%s %d ", key, n)
	}
	candidate, missing := s.Get([]byte("LastVoteCand"))
	if missing != nil && !stable.IsNotFound(missing) {
		return "", missing
	}
	return all + string(candidate), err
}

// contents returns the entries of s, for comparison.
func contents(s logstore.Store) (string, error) {
	first, last, err := bounds(s)
	if err != nil || last == 0 {
		return "", err
	}
	var all string
	for i := first; i <= last; i++ {
		var l raft.Log
		err := s.GetLog(i, &l)
		if errors.Is(err, raft.ErrLogNotFound) {
			continue
		}
		if err != nil {
			return "", err
		}
		if l.Extensions != nil {
			return "", fmt.Errorf("entry %d has extensions %q", i, l.Extensions)
		}
		all += fmt.Sprintf("%d:%s ", i, l.Data)
	}
	return all, nil
}

// expected returns what an unguarded store holds after each step.
func expected(t *testing.T, life []step) []string {
	t.Helper()
	s := memstore.New()
	after := make([]string, len(life))
	for i, step := range life {
		if step.do != nil {
			if err := step.do(s); err != nil {
				t.Fatal(err)
			}
		}
		var err error
		if after[i], err = everything(s); err != nil {
			t.Fatal(err)
		}
	}
	return after
}

// live runs life on the disk until the machine stops, and returns the number of acknowledged steps.
func live(t *testing.T, life []step, disk logstore.Store, d *fakeDisk) (steps int) {
	t.Helper()
	s, err := open(disk, d, On)
	for i := 0; err == nil && i < len(life); i++ {
		if do := life[i].do; do != nil {
			err = do(s)
		} else if err = s.Close(); err == nil {
			s, err = open(disk, d, Mode(life[i].name))
		}
		if err == nil {
			steps = i + 1
			synctest.Sleep(time.Second) // the mark is written meanwhile
		}
	}
	if err != nil && !errors.Is(err, errStopped) {
		t.Fatalf("after %d steps: %v", steps, err)
	}
	if s != nil {
		d.left, d.stopped = 0, true // it is a crash, not a close
		_ = s.Close()               // stops the background work
	}
	return steps
}

// TestCrashAtEveryWrite stops the machine in every write of the log store and of the mark. All
// acknowledged data must survive, and the guard must report no false loss or damage.
func TestCrashAtEveryWrite(t *testing.T) {
	life := aLife
	after := expected(t, life)
	for _, last := range []string{"nothing", "torn", "all"} {
		done := false
		for at := 0; !done; at++ {
			synctest.Test(t, func(t *testing.T) {
				disk, d := memstore.New(), newFakeDisk()
				d.left, d.last = at, last
				steps := live(t, life, disk, d)
				done = steps == len(life)
				checkAfterCrash(t, life, disk, d.restart(), []Mode{On, Strict}[at%2], steps, after)
				if t.Failed() {
					t.Logf("stopped in write %d, of which %s happened", at+1, last)
				}
			})
		}
	}
}

func checkAfterCrash(t *testing.T, life []step, disk logstore.Store, d *fakeDisk, mode Mode, steps int, after []string) {
	t.Helper()
	s, err := open(disk, d, mode)
	if err != nil {
		t.Errorf("after %d steps: open: %v", steps, err)
		return
	}
	defer s.Close()                                      //nolint:errcheck // only its contents matter
	closed := steps < len(life) && life[steps].do == nil // and the next open was interrupted early
	if len(d.synced) == 0 && !closed {
		t.Errorf("after %d steps: the directory was not synced after a crash", steps)
	}
	got, err := everything(s)
	if err != nil {
		t.Errorf("after %d steps: %v", steps, err)
		return
	}
	before := "CurrentTerm 0 LastVoteTerm 0 "
	if steps > 0 {
		before = after[steps-1]
	}
	next := before
	if steps < len(life) {
		next = after[steps]
	}
	if got != before && got != next {
		t.Errorf("after %d steps: got %q, want %q or %q", steps, got, before, next)
	}
}

// TestCrashInRandomSequences does the same with random sequences of operations.
func TestCrashInRandomSequences(t *testing.T) {
	for seed := range uint64(400) {
		r := rand.New(rand.NewPCG(seed, 1))
		life := randomLife(r)
		synctest.Test(t, func(t *testing.T) {
			disk, d := memstore.New(), newFakeDisk()
			defer func() {
				for i, s := range life {
					if t.Failed() {
						t.Logf("seed %d: %d %s", seed, i+1, s.name)
					}
				}
			}()
			d.left, d.last = r.IntN(4*len(life)), []string{"nothing", "torn", "all"}[r.IntN(3)]
			steps := live(t, life, disk, d)
			checkAfterCrash(t, life, disk, d.restart(), []Mode{On, Strict}[r.IntN(2)], steps, expected(t, life))
		})
	}
}

func randomLife(r *rand.Rand) []step {
	life := make([]step, 30)
	next := uint64(1) // a likely index
	off := false
	for i := range life {
		low := next - min(next, r.Uint64N(8))
		high := low + r.Uint64N(12)
		switch r.IntN(10) {
		case 0:
			life[i] = step{name: []string{"on", "strict", "off"}[r.IntN(3)]}
			off = life[i].name == "off"
		case 8:
			life[i] = step{fmt.Sprintf("see term %d", i+1), seeTerm(uint64(i + 1))}
		case 9:
			life[i] = step{fmt.Sprintf("vote in term %d", i+1), voteIn(uint64(i + 1))}
			if off { // a vote is torn without the guard
				life[i] = step{fmt.Sprintf("see term %d", i+1), seeTerm(uint64(i + 1))}
			}
		case 1, 2:
			life[i] = step{fmt.Sprintf("cut %d to %d", low, high), func(s logstore.Store) error { return s.DeleteRange(low, high) }}
			next = max(low, 1)
		case 3:
			life[i] = step{fmt.Sprintf("cut up to %d", low), func(s logstore.Store) error { return s.DeleteRange(0, low) }}
		default:
			if r.IntN(5) == 0 {
				next += r.Uint64N(4) // a gap
			}
			from, to, term := max(next, 1), next+r.Uint64N(4), uint64(i)
			life[i] = step{fmt.Sprintf("append %d to %d", from, to), func(s logstore.Store) error { return s.StoreLogs(logs(from, to, term)) }}
			next = to + 1
		}
	}
	return life
}

// TestLostTailIsDetected removes acknowledged entries behind the guard's back, after every step of a
// sequence.
func TestLostTailIsDetected(t *testing.T) {
	for steps := 1; steps <= len(aLife); steps++ {
		synctest.Test(t, func(t *testing.T) {
			disk, d := memstore.New(), newFakeDisk()
			mode := On
			s, err := open(disk, d, mode)
			for i := 0; err == nil && i < steps; i++ {
				if do := aLife[i].do; do != nil {
					err = do(s)
				} else if err = s.Close(); err == nil {
					mode = Mode(aLife[i].name)
					s, err = open(disk, d, mode)
				}
			}
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close() //nolint:errcheck // the test is about what a crash leaves
			synctest.Sleep(window)
			_, last, err := bounds(disk)
			if err != nil || last == 0 || mode == Off {
				return // no acknowledged entry could be lost
			}
			if err := disk.DeleteRange(last, last); err != nil {
				t.Fatal(err)
			}
			again, err := open(disk, d.restart(), On)
			if err == nil {
				_ = again.Close()
				t.Fatalf("after %q: entry %d is gone and the store opened", aLife[steps-1].name, last)
			}
			if !contains(err, fmt.Sprint(last), "acknowledged", "join again") {
				t.Errorf("after %q: got %v, want it to name entry %d and what to do", aLife[steps-1].name, err, last)
			}
		})
	}
}
