//go:build long

package storage_test

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/logstoretest"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/walstore"
)

// strictly adds a guard that writes its mark on each append, and exits the process on a failure, as
// keyval does.
func strictly(open logstore.Opener) logstore.Opener {
	end := func(error) { os.Exit(3) } //nolint:revive // only the child opens the store
	return guard.Opener(open, guard.Options{Mode: guard.Strict, OnFail: end})
}

// skipInCI skips a variant of another test under -short, as harness.SkipInCI does.
func skipInCI(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("left to make test-all")
	}
}

// TestCrash simulates power loss for every durable store. The crash tests run in parallel, because a
// store and its simulated disk take turns, and on a busy machine each turn waits for a processor.
func TestCrash(t *testing.T) {
	t.Parallel()
	for _, tc := range durable {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			t.Run("unguarded", func(t *testing.T) {
				skipInCI(t) // TestCrashInScrub has no guard either
				logstoretest.Crash(t, tc.open, logstoretest.SafeRestart)
			})
			t.Run("guarded", func(t *testing.T) {
				logstoretest.Crash(t, guarded(tc.open), logstoretest.AtomicVote, logstoretest.FailStop, logstoretest.SafeRestart)
			})
		})
	}
	t.Run("wal strictly guarded", func(t *testing.T) {
		t.Parallel()
		logstoretest.Crash(t, strictly(set(walstore.Open, "segment=64KiB")), logstoretest.AtomicVote, logstoretest.FailStop, logstoretest.SafeRestart)
	})
}

// TestCrashDamage flips bits in the files of every durable store after a power loss. A strict guard
// must detect them all.
func TestCrashDamage(t *testing.T) {
	t.Parallel()
	for _, tc := range durable {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			logstoretest.CrashDamage(t, strictly(tc.open))
		})
	}
}

// TestManyFlippedBitsAreNoticed is TestFlippedBitIsNoticed with more bits.
func TestManyFlippedBitsAreNoticed(t *testing.T) {
	skipInCI(t)
	flipBits(t, 150)
}

// scrubbing is a store that is scrubbed after each deletion.
type scrubbing struct{ logstore.Store }

func (s scrubbing) DeleteRange(low, high uint64) error {
	if err := s.Store.DeleteRange(low, high); err != nil {
		return err
	}
	err := s.Store.(logstore.Scrubber).Scrub()
	if errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ENOSPC) {
		return nil // a node continues after a disk error, and tries again later
	}
	return err
}

func (scrubbing) IsMonotonic() bool { return true }

// fewerCuts lowers the default for a test whose store often rewrites itself. make certify has more time.
// If the number is set already, the test can run in parallel.
func fewerCuts(t *testing.T, cuts string) {
	t.Helper()
	if os.Getenv(logstoretest.CrashCutsEnv) == "" {
		t.Setenv(logstoretest.CrashCutsEnv, cuts)
	} else {
		t.Parallel()
	}
}

// TestCrashInScrub cuts the power and fills the disk while every durable store erases deleted entries.
func TestCrashInScrub(t *testing.T) {
	fewerCuts(t, "32")
	for _, tc := range durable {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			logstoretest.Crash(t, wrappedBy(tc.open, func(s logstore.Store) logstore.Store { return scrubbing{s} }), logstoretest.SafeRestart)
		})
	}
}
