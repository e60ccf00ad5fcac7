//go:build long

package logstoretest

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// For every rule, some store passes all earlier rules and fails that one. In a bubble,
// waiting takes no time and lets all other goroutines catch up.
func TestEachRuleIsFirstToCatchItsWrongStore(t *testing.T) {
	skipInCI(t)
	all := wrongStores(t)
	for _, r := range Rules() {
		spoiled := all[r.Name]
		delete(all, r.Name)
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			if spoiled == nil {
				t.Fatal("there is no wrong store for this rule")
			}
			synctest.Test(t, func(t *testing.T) {
				if got, err := firstBroken(t, spoiled(newShelf())); got != r.Name {
					t.Errorf("the wrong store breaks %s first (%v)", got, err)
				}
			})
		})
	}
	for name, spoiled := range all { // these have no rule of their own
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				for seed := range uint64(3) {
					broken := func(r Rule) bool { return r.checkIn(quickLab(t, spoiled(newShelf()), seed)) != nil }
					if !slices.ContainsFunc(randomRules(), broken) {
						t.Errorf("the wrong store passes the random rules with seed %d", seed)
					}
				}
			})
		})
	}
}

func TestCorrectStoresPassKit(t *testing.T) {
	skipInCI(t)
	for name, honest := range correctStores {
		t.Run(name, func(t *testing.T) { RunWith(t, honest(newShelf()), Options{Strict: true}) })
	}
	t.Run("volatile", func(t *testing.T) { RunVolatile(t, forgets(nil)) })
}

// skipInCI skips a slow check of the kit itself under -short, as harness.SkipInCI does. The quick tests
// also show that each rule catches a wrong store.
func skipInCI(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("left to make test-all")
	}
}

// The time limit applies between two signs of life. A slow store on a busy machine must not look as if it hung.
func TestLargeRulesShowProgress(t *testing.T) {
	for _, r := range Rules() {
		if !r.Large {
			continue
		}
		t.Run(r.Name, func(t *testing.T) {
			calls, most := 0, 0 // slow ones, since the last sign
			var mu sync.Mutex
			count := func() {
				mu.Lock()
				defer mu.Unlock()
				calls++
				most = max(most, calls)
			}
			open := twist(func(s *twisted) {
				count()
				s.storeLogs = func(logs []*raft.Log) error { count(); return s.session.StoreLogs(logs) }
				s.close = func() error { count(); return s.session.Close() }
			})(newShelf())
			l := quickLab(t, open, 1)
			l.alive = func() {
				mu.Lock()
				defer mu.Unlock()
				calls = 0
			}
			want := 1
			if strings.HasPrefix(r.Name, "random") {
				want = 60 // others run concurrently with that one
			}
			if err := r.checkIn(l); err != nil || most == 0 || most > want {
				t.Errorf("got up to %d slow calls without a sign of life, and the error %v; want %d", most, err, want)
			}
		})
	}
}
