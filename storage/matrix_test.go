//go:build long

package storage_test

import (
	"os"
	"slices"
	"testing"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/logstoretest"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/pebblestore"
	"github.com/forkbikash/keyval/storage/walstore"
)

// matrixEnv, set to "full", checks every engine against all rules in every mode of the
// guard, as make certify does.
const matrixEnv = "KEYVAL_TEST_MATRIX"

// TestRulesAtRandom completes TestRules.
func TestRulesAtRandom(t *testing.T) {
	skipInCI(t) // TestRulesInAllModes has this rule for each engine
	rules := logstoretest.Rules()
	random := rules[slices.IndexFunc(rules, func(r logstoretest.Rule) bool { return r.Name == "random" })]
	for _, tc := range durable {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			if err := random.Check(guarded(tc.open), t.TempDir(), false); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestRulesInAllModes checks every engine against all rules, without the guard and with it. The guard's
// modes are spread over the engines.
func TestRulesInAllModes(t *testing.T) {
	t.Run("mem/unguarded", func(t *testing.T) { runVolatile(t, memstore.Open) })
	t.Run("mem/guarded", func(t *testing.T) { runVolatile(t, guardedMem) })
	for _, tc := range []struct {
		name   string
		open   logstore.Opener
		guards []guard.Mode
	}{
		{name: "bolt", open: boltstore.Open, guards: []guard.Mode{guard.Off}},
		{name: "bolt with other settings", open: set(boltstore.Open, "freelist=array,nofreelistsync=false")},
		{name: "wal", open: set(walstore.Open, "segment=4MiB"), guards: []guard.Mode{guard.On}},
		{name: "wal in small segments", open: set(walstore.Open, "segment=64KiB")},
		{name: "pebble", open: pebblestore.Open, guards: []guard.Mode{guard.Strict}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Run("unguarded", func(t *testing.T) {
				skipInCI(t) // CI still has each engine below the guard
				runDurable(t, tc.open)
			})
			if os.Getenv(matrixEnv) == "full" {
				tc.guards = []guard.Mode{guard.On, guard.Strict, guard.Off}
			}
			for _, mode := range tc.guards {
				open := guard.Opener(tc.open, guard.Options{Mode: mode})
				t.Run("guarded "+string(mode), func(t *testing.T) { runDurable(t, open) })
			}
		})
	}
}

// Wrappers preserve all of a store's guarantees. They do not depend on the engine, so only the full matrix
// tests them with each.
func TestRulesOfWrappedStores(t *testing.T) {
	t.Run("mem/faulty without faults", func(t *testing.T) { runVolatile(t, withoutFaults(memstore.Open)) })
	for _, backend := range []struct {
		name      string
		open      logstore.Opener
		candidate logstore.Opener // the store in its shadow
	}{
		{"bolt", boltstore.Open, set(walstore.Open, "segment=4MiB")}, // it leaves gaps below
		{"wal", set(walstore.Open, "segment=4MiB"), pebblestore.Open},
		{"pebble", pebblestore.Open, boltstore.Open},
	} {
		if backend.name != "bolt" && os.Getenv(matrixEnv) != "full" {
			continue
		}
		t.Run(backend.name+"/all wrappers", func(t *testing.T) { runDurable(t, inAll(t, backend.open, backend.candidate)) })
		t.Run(backend.name+"/faulty without faults", func(t *testing.T) {
			skipInCI(t) // CI has this wrapper around mem
			runDurable(t, withoutFaults(backend.open))
		})
	}
}

// runDurable also requires a store to follow the advice.
func runDurable(t *testing.T, open logstore.Opener) {
	t.Helper()
	logstoretest.RunWith(t, open, logstoretest.Options{Strict: true})
}

func runVolatile(t *testing.T, open logstore.Opener) {
	t.Helper()
	logstoretest.RunWith(t, open, logstoretest.Options{Strict: true, Volatile: true})
}
