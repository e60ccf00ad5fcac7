//go:build long

package main

import (
	"os"
	"testing"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/logstoretest"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/sqlitestore"
)

// guarded opens the store as the program does. With the strict guard, the process exits at the first
// failed write.
func guarded(mode guard.Mode) logstore.Opener {
	end := func(error) { os.Exit(3) } //nolint:revive // only a child opens the store
	if mode != guard.Strict {
		end = nil
	}
	return guard.Opener(sqlitestore.Open, guard.Options{Mode: mode, OnFail: end})
}

// atLength skips checks that the store's own tests run without the guard, unless the full matrix is
// requested.
func atLength(t *testing.T) {
	t.Helper()
	if os.Getenv("KEYVAL_TEST_MATRIX") != "full" {
		t.Skip("sqlitestore is tested without the guard: KEYVAL_TEST_MATRIX=full")
	}
}

func TestRules(t *testing.T) {
	atLength(t)
	logstoretest.RunWith(t, guarded(guard.On), logstoretest.Options{Strict: true})
}

func TestCrash(t *testing.T) {
	atLength(t)
	logstoretest.Crash(t, guarded(guard.On), logstoretest.AtomicVote, logstoretest.FailStop, logstoretest.SafeRestart)
}

// A strict guard detects all damage.
func TestCrashDamage(t *testing.T) { logstoretest.CrashDamage(t, guarded(guard.Strict)) }
