// Package logstoretest checks a Raft log store against the behavior that hashicorp/raft
// relies on.
//
// It takes a [logstore.Opener] and requires only the contract of package logstore. An
// author writes one test function:
//
//	func TestStore(t *testing.T) { logstoretest.Run(t, mystore.Open) }
//
// [Run] checks a table of rules, each in its own directory and, for a durable store,
// again after reopening it. Each rule has a name, a description, and the function that
// misbehaves if the rule is broken. Rules that Raft does not rely on are advice: they are
// reported, and fail a test only if [RunWith] is told to be strict. [RunVolatile] is for
// stores that lose their data on Close, and [RunWrapper] is for wrappers. [Crash] simulates
// power loss for a durable store, and [CrashDamage] corrupts its files. [Bench] benchmarks
// one store, and [BenchCompare] several side by side.
//
// Fixed rules cover the plain cases, and teach what Raft expects. The rules named random, and
// Crash, generate their steps from a seed, and compare the store with a model. workload.go
// draws the steps, plan.go turns them into Raft's calls, calls.go makes those, model.go judges the
// results, and run.go ties these together. crashexplore.go chooses the faults, and
// crashdisk.go injects them.
//
// Every rule is backed by a deliberately faulty store, in this package's tests, that
// passes all earlier rules and fails this one.
//
// The kit is for tests, and any module's tests may import it.
package logstoretest
