package storagetest

import (
	"testing"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/logstoretest"
)

// Aliases for the types of logstoretest.
type (
	// Rule is one requirement on a store.
	Rule = logstoretest.Rule

	// Options are the settings of [RunWith].
	Options = logstoretest.Options

	// CrashPromise is something that a store promises beyond [logstore.Store].
	CrashPromise = logstoretest.CrashPromise

	// CrashPart holds the failures found by one part of [Crash] or by [CrashDamage].
	CrashPart = logstoretest.CrashPart

	// A Contestant is a store in a comparison.
	Contestant = logstoretest.Contestant
)

// Guarantees a store may offer beyond the contract.
const (
	AtomicVote = logstoretest.AtomicVote
	FailStop   = logstoretest.FailStop
)

// Environment variables that configure Crash.
const (
	CrashCutsEnv    = logstoretest.CrashCutsEnv
	CrashSeedEnv    = logstoretest.CrashSeedEnv
	CrashFiguresEnv = logstoretest.CrashFiguresEnv
)

// Rules returns the table of rules.
func Rules() []Rule { return logstoretest.Rules() }

// Run checks a durable store against every rule.
func Run(t *testing.T, open logstore.Opener) {
	t.Helper()
	logstoretest.Run(t, open)
}

// RunVolatile is Run for a store that forgets everything when it is closed.
func RunVolatile(t *testing.T, open logstore.Opener) {
	t.Helper()
	logstoretest.RunVolatile(t, open)
}

// RunWith is Run with options, such as failing for advice too.
func RunWith(t *testing.T, open logstore.Opener, o Options) {
	t.Helper()
	logstoretest.RunWith(t, open, o)
}

// RunWrapper checks that a wrapper forwards the optional interfaces of hashicorp/raft.
func RunWrapper(t *testing.T, wrap func(logstore.Store) logstore.Store) {
	t.Helper()
	logstoretest.RunWrapper(t, wrap)
}

// Crash subjects a store to power cuts, torn writes, disk errors and a full disk.
func Crash(t *testing.T, open logstore.Opener, promises ...CrashPromise) {
	t.Helper()
	logstoretest.Crash(t, open, promises...)
}

// CrashDamage flips bits in the files of a store that lost power.
func CrashDamage(t *testing.T, open logstore.Opener) {
	t.Helper()
	logstoretest.CrashDamage(t, open)
}

// CrashSurvey returns what [Crash] and [CrashDamage] find instead of failing the test.
func CrashSurvey(t *testing.T, open logstore.Opener, promises ...CrashPromise) []CrashPart {
	t.Helper()
	return logstoretest.CrashSurvey(t, open, promises...)
}

// Bench benchmarks the operations Raft performs on a durable store.
func Bench(b *testing.B, open logstore.Opener) {
	b.Helper()
	logstoretest.Bench(b, open)
}

// BenchCompare is Bench for several stores in one run.
func BenchCompare(b *testing.B, first Contestant, others ...Contestant) {
	b.Helper()
	logstoretest.BenchCompare(b, first, others...)
}
