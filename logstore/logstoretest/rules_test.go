package logstoretest

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/internal/kit"
)

func wrongStores(t *testing.T) map[string]wrong {
	t.Helper()
	all := make(map[string]wrong)
	for _, some := range []map[string]wrong{wrongLogs, wrongDeletes, wrongStables, wrongOpens} {
		for rule := range some {
			if all[rule] != nil {
				t.Errorf("%s has two wrong stores", rule)
			}
		}
		maps.Copy(all, some)
	}
	return all
}

// firstBroken returns the first rule that the store breaks.
func firstBroken(t *testing.T, open logstore.Opener) (string, error) {
	t.Helper()
	for _, r := range Rules() {
		if err := r.checkIn(quickLab(t, open, 1)); err != nil {
			return r.Name, err
		}
	}
	return "none", nil
}

// For every rule, some store fails it. TestEachRuleIsFirstToCatchItsWrongStore also checks the rules
// about large logs, and that the store passes all earlier rules.
func TestEachRuleCatchesItsWrongStore(t *testing.T) {
	all := wrongStores(t)
	for _, r := range Rules() {
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			spoiled := all[r.Name]
			if spoiled == nil {
				t.Fatal("there is no wrong store for this rule")
			}
			if r.Large {
				return
			}
			synctest.Test(t, func(t *testing.T) {
				if r.checkIn(quickLab(t, spoiled(newShelf()), 1)) == nil {
					t.Error("the wrong store passes")
				}
			})
		})
	}
}

// quickLab returns a lab that does not shrink a failure.
func quickLab(t *testing.T, open logstore.Opener, seed uint64) *lab {
	t.Helper()
	return &lab{open: open, dir: t.TempDir(), patience: patience, seed: seed, alive: func() {}}
}

func TestRandomFailureIsShrunk(t *testing.T) {
	l := quickLab(t, wrongDeletes["delete-suffix"](newShelf()), 1)
	l.shrinkTime = time.Hour
	got := fmt.Sprint(randomRules()[0].checkIn(l))
	if n := strings.Count(got, stepPrefix); n == 0 || n > 8 || !strings.Contains(kit.FirstLine(got), "delete the newest entries") || !strings.Contains(got, CrashSeedEnv+"=1") {
		t.Errorf("got %s\nwant the deletion to be blamed, up to eight steps, and the seed", got)
	}
}

func TestWorkloadsCatch(t *testing.T) {
	for name, test := range map[string]struct {
		workload workload
		wrong    wrong
	}{
		"a batch that is cut at 64 MiB": {largest, stores(func(s *session, logs []*raft.Log, _ uint64) error {
			return s.StoreLogs(logs[:min(len(logs), 64<<20/(1+len(logs[0].Data)))])
		})},
		"a compaction that cuts the entries that it keeps at 1 MiB": {waves(14), twist(func(t *twisted) {
			var kept atomic.Uint64
			t.deleteRange = func(low, high uint64) error {
				if last, _ := t.session.LastIndex(); high < last {
					kept.Store(last)
				}
				return t.session.DeleteRange(low, high)
			}
			t.getLog = func(i uint64, l *raft.Log) error {
				err := t.session.GetLog(i, l)
				if err == nil && i <= kept.Load() {
					l.Data = l.Data[:min(len(l.Data), 1<<20)]
				}
				return err
			}
		})},
		"a cache that is filled after a deletion": {races, twist(func(t *twisted) {
			var cache sync.Map
			t.deleteRange = func(low, high uint64) error {
				defer cache.Clear()
				return t.session.DeleteRange(low, high)
			}
			t.getLog = func(i uint64, l *raft.Log) error {
				if known, ok := cache.Load(i); ok {
					*l = *cloneEntry(known.(*raft.Log))
					return nil
				}
				err := t.session.GetLog(i, l)
				if yield(); err == nil {
					cache.Store(i, cloneEntry(l))
				}
				return err
			}
		})},
	} {
		synctest.Test(t, func(t *testing.T) {
			if err := randomly(test.workload)(quickLab(t, test.wrong(newShelf()), 1)); err == nil {
				t.Errorf("%s passes", name)
			}
		})
	}
}

func TestFailedVoteIsRepeated(t *testing.T) {
	m := newModel()
	calls := m.plan(step{kind: stepVote}, false)
	for i, r := range []result{{Made: true}, {Made: true, Err: "no space"}} {
		m.begin(calls[i], 1)
		m.end(calls[i], r)
	}
	if got := m.plan(step{kind: stepVote, seed: 1}, false); !slices.Equal(got, calls[1:]) {
		t.Errorf("got %v, want %v", got, calls[1:])
	}
}

var correctStores = map[string]wrong{
	"with gaps":       func(sh *shelf) logstore.Opener { return sh.open },
	"contiguous":      around(func(s *session) logstore.Store { return contiguous{s} }),
	"tracking commit": around(func(s *session) logstore.Store { return tracker{s, new(uint64)} }),
}

// TestCorrectStoresPassKit adds the rules about large logs, and child processes.
func TestCorrectStoresPass(t *testing.T) {
	for name, honest := range correctStores {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				for _, r := range slices.DeleteFunc(Rules(), func(r Rule) bool { return r.Large }) {
					if err := r.checkIn(quickLab(t, honest(newShelf()), 1)); err != nil {
						t.Errorf("%s: %v", r.Name, err)
					}
				}
			})
		})
	}
}

// forgets is a store that is empty whenever it is opened.
var forgets = opening(func(_ *shelf, dir string, o logstore.Options) (logstore.Store, error) { return newShelf().open(dir, o) })

// A store that loses its data must not pass as durable.
func TestVolatileStoreIsCaught(t *testing.T) {
	if got, err := firstBroken(t, forgets(nil)); got != "one-entry" {
		t.Errorf("as durable it breaks %s first (%v), want one-entry", got, err)
	}
}

// A second open that waits for the first one to be closed is a failure. In a bubble, the kit's timeout
// takes no real time.
func TestOpenThatWaitsIsCaught(t *testing.T) {
	for _, r := range Rules() {
		if r.Name != "two-opens" {
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			closed := make(chan struct{})
			first := true
			err := r.Check(func(dir string, o logstore.Options) (logstore.Store, error) {
				s, err := newShelf().open(dir, o)
				if !first {
					<-closed
					return s, err
				}
				first = false
				return &twisted{session: s.(*session), close: func() error { close(closed); return s.Close() }}, err
			}, t.TempDir(), false)
			if err == nil || !strings.Contains(err.Error(), "still blocked") {
				t.Errorf("got %v, want a blocked open", err)
			}
			synctest.Wait()
		})
	}
}

func TestPanicIsAnError(t *testing.T) {
	for _, r := range Rules() {
		err := r.Check(func(string, logstore.Options) (logstore.Store, error) { panic("a bug") }, t.TempDir(), false)
		if err == nil || !strings.Contains(err.Error(), "a bug") {
			t.Errorf("%s: got %v, want the panic", r.Name, err)
		}
	}
}

type hides struct{ logstore.Store }

type claims struct {
	logstore.Store
	answer bool
}

func (c claims) IsMonotonic() bool { return c.answer }

func TestWrapperThatHidesIsCaught(t *testing.T) {
	asks := func(wrap func(logstore.Store, raft.MonotonicLogStore) logstore.Store) func(logstore.Store) logstore.Store {
		return func(s logstore.Store) logstore.Store {
			if m, ok := s.(raft.MonotonicLogStore); ok {
				return wrap(s, m)
			}
			return hides{s}
		}
	}
	for name, c := range map[string]struct {
		wrap func(logstore.Store) logstore.Store
		want error
	}{
		"hides":    {func(s logstore.Store) logstore.Store { return hides{s} }, errors.New("the wrapper hides IsMonotonic")},
		"invents":  {func(s logstore.Store) logstore.Store { return claims{s, false} }, errors.New("the wrapper has IsMonotonic, but the wrapped store does not")},
		"lies":     {asks(func(s logstore.Store, _ raft.MonotonicLogStore) logstore.Store { return claims{s, true} }), errors.New("IsMonotonic: the wrapper returns true, but the wrapped store returns false")},
		"forwards": {asks(func(s logstore.Store, m raft.MonotonicLogStore) logstore.Store { return claims{s, m.IsMonotonic()} }), nil},
	} {
		if got := checkWrapper(c.wrap); fmt.Sprint(got) != fmt.Sprint(c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// Each rule's source names a function that exists.
func TestRuleSourcesExist(t *testing.T) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/hashicorp/raft").Output()
	if err != nil {
		t.Fatal(err)
	}
	names := make(map[string]bool)
	for _, r := range Rules() {
		if names[r.Name] || r.Description == "" {
			t.Errorf("%s: the name is not unique, or it says nothing", r.Name)
		}
		names[r.Name] = true
		file, what, _ := strings.Cut(r.Source, ":")
		path := filepath.Join(strings.TrimSpace(string(out)), file)
		if rest, ok := strings.CutPrefix(file, "logstore/"); ok {
			path = filepath.Join("..", rest)
		}
		if !declares(t, path, what) {
			t.Errorf("%s: there is no %s in %s", r.Name, what, file)
		}
	}
}

func declares(t *testing.T, path, name string) bool {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	found := false
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			found = found || n.Name.Name == name
		case *ast.TypeSpec:
			found = found || n.Name.Name == name
		}
		return true
	})
	return found
}
