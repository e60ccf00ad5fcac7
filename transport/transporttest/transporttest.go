// Package transporttest is the former import path of the conformance kit for transports.
//
// Deprecated: Use github.com/forkbikash/keyval/rafttransport/transporttest.
package transporttest

import (
	"testing"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/transporttest"
)

type (
	// Rule is one requirement on a transport.
	Rule = transporttest.Rule

	// Options are the settings of [RunWith].
	Options = transporttest.Options

	// Contestant is a transport in a comparison.
	Contestant = transporttest.Contestant
)

// Rules returns the table, the simple rules first.
func Rules() []Rule { return transporttest.Rules() }

// Run checks a transport against every rule, each in a subtest named after the rule.
func Run(t *testing.T, open rafttransport.Opener) {
	t.Helper()
	transporttest.Run(t, open)
}

// RunAt is Run for a transport whose addresses are not HOST:PORT: bind generates them.
func RunAt(t *testing.T, bind func() string, open rafttransport.Opener) {
	t.Helper()
	transporttest.RunAt(t, bind, open)
}

// RunWith is Run with options, such as failing for advice too.
func RunWith(t *testing.T, open rafttransport.Opener, o Options) {
	t.Helper()
	transporttest.RunWith(t, open, o)
}

// Bench benchmarks the operations Raft performs on a transport.
func Bench(b *testing.B, open rafttransport.Opener) {
	b.Helper()
	transporttest.Bench(b, open)
}

// BenchCompare is Bench for several transports in one run, which take turns.
func BenchCompare(b *testing.B, first Contestant, others ...Contestant) {
	b.Helper()
	transporttest.BenchCompare(b, first, others...)
}
