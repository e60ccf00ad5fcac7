//go:build keyval_unsafe

package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
)

// controls are rules that can be broken on purpose, with the faults that quickly exercise each and the
// guarantees that then fail. The simulation breaks the rules of disks, the log guard, snapshots and the
// nodes' behavior toward clients (brokennode_test.go). The others are switched off by name in the code
// that implements them.
var controls = []struct {
	rule   string
	config Config
	breaks []check.Rule // any of these; nil if a node goes down without a fault instead
}{
	{"sync", Config{DisksLie: true, Faults: []string{"power loss", "blackout"}}, []check.Rule{check.Lost, check.Linearizable, check.RealTime, check.TrueRead}},
	{"votes", Config{Unguarded: true, DisksForgetVotes: true, Faults: []string{"power loss", "blackout", "isolation"}}, []check.Rule{check.Lost, check.Linearizable, check.RealTime, check.TrueRead, check.SameState, check.WatchOrder}},
	{"guard", Config{Unguarded: true, Faults: []string{"damage"}}, []check.Rule{check.SameState, check.TrueRead, check.WatchOrder, check.Once}},
	{"await-applied", Config{Serve: awaitsNothing, Faults: []string{"bad network"}}, []check.Rule{check.Linearizable, check.RealTime}},
	{"read-index", Config{Serve: skipsQuorum, ClockDrift: true, Faults: []string{"transfer", "deposed leader"}}, []check.Rule{check.Linearizable, check.RealTime}},
	{"commit-bound", Config{Faults: []string{"returning leader"}}, []check.Rule{check.SameState, check.TrueRead, check.WatchOrder, check.Lost, check.Once, check.Linearizable, check.RealTime}},
	{"transfer-term", Config{Faults: []string{"deposed leader", "transfer"}}, []check.Rule{check.Linearizable, check.RealTime}},
	{"heartbeat-term", Config{Faults: []string{"missed leader"}}, nil},
	{"own-command", Config{Faults: []string{"transfer", "slow disk"}}, []check.Rule{check.Linearizable, check.RealTime}},
	{"own-disk", Config{Faults: []string{"slow disk", "blackout"}}, []check.Rule{check.Lost, check.Linearizable, check.RealTime, check.SameState, check.WatchOrder}},
	{"follower-quorum", Config{Faults: []string{"overtaken leader"}}, []check.Rule{check.Lost, check.Linearizable, check.RealTime, check.SameState, check.WatchOrder}},
	{"hidden-commit", Config{Faults: []string{"failing leader"}}, []check.Rule{check.Linearizable, check.RealTime, check.SameState, check.TrueRead, check.WatchOrder, check.Once}},
	{"unknown-outcome", Config{Serve: callsAllRefused, Faults: []string{"bad network", "isolation", "partition", "one-way partition"}}, []check.Rule{check.Once}},
	{"answer-window", Config{Serve: forgetsAnswers, Remembered: 5, Faults: []string{"lost answers"}}, []check.Rule{check.Once}},
	{"request-ids", Config{Serve: forgetsRequests, Faults: []string{"kill", "pause", "isolation"}}, []check.Rule{check.Once}},
	{"tag-term", Config{Faults: []string{"late forwards"}}, []check.Rule{check.Once}},
	{"own-tag", Config{Faults: []string{"hidden forwards"}}, []check.Rule{check.Once}},
	{"later-term", Config{Faults: []string{"hidden forwards"}}, []check.Rule{check.Once}},
	{"skipped-entries", Config{Faults: []string{"hidden forwards"}}, []check.Rule{check.Once}},
	{"own-entry", Config{Faults: []string{"interrupted leader"}}, []check.Rule{check.Once}},
	{"lease-renewal", Config{Faults: []string{"kill"}}, []check.Rule{check.LeaseEarly}},
	{"lease-extension", Config{Faults: []string{"transfer"}}, []check.Rule{check.LeaseEarly}},
	{"logged-renewal", Config{Quiet: true, Faults: []string{"transfer"}}, []check.Rule{check.LeaseEarly}},
	{"age-reset", Config{Quiet: true, Faults: []string{"transfer"}}, []check.Rule{check.LeaseEarly}},
	{"age-inherited", Config{Quiet: true, Faults: []string{"transfer"}}, []check.Rule{check.LeaseEarly}},
	{"age-term", Config{Quiet: true, Faults: []string{"transfer"}}, []check.Rule{check.LeaseEarly}},
	{"lease-generation", Config{Quiet: true, Faults: []string{"slow disk"}}, []check.Rule{check.LeaseEarly}},
	{"same-state", Config{Faults: []string{"transfer"}}, []check.Rule{check.SameState}},
	{"fail-stop", Config{Faults: []string{"failing disk", "kill"}}, nil},
	{"stale-snapshot", Config{Faults: []string{"replacement", "repeated snapshot"}}, nil},
	{"snapshot-metadata", Config{BareSnapshots: true, Faults: []string{"mislabelled snapshot"}}, []check.Rule{check.Lost, check.Linearizable, check.RealTime, check.SameState}},
	{"copy-halts", Config{Faults: []string{"copies"}}, nil},
	{"copy-refused", Config{Faults: []string{"forked copies"}}, []check.Rule{check.Lost, check.Linearizable, check.RealTime, check.SameState, check.TrueRead, check.WatchOrder}},
	{"shorter-lease", Config{Faults: []string{"changed timeout"}}, []check.Rule{check.Linearizable, check.RealTime}},
	{"saved-lease", Config{Faults: []string{"changed timeout"}}, []check.Rule{check.Linearizable, check.RealTime}},
	{"granted-lease", Config{Faults: []string{"reset leader"}}, []check.Rule{check.Linearizable, check.RealTime}},

	{"leader-probe", Config{Slow: true, Faults: []string{"reset"}}, []check.Rule{FewElections}},
	{"early-majority", Config{Slow: true, Faults: []string{"broken link"}}, []check.Rule{FewElections}},
	{"own-fault", Config{Slow: true, Faults: []string{"proxy restart"}}, []check.Rule{FewElections}},
	{"retained-log", Config{Slow: true, Faults: []string{"thin link"}}, []check.Rule{CatchesUp}},
	{"slow-leader", Config{Slow: true, KeepSlowLeader: true, Faults: []string{"slow leader"}}, []check.Rule{TimelyWrites}},
	{"hung-leader", Config{Slow: true, KeepSlowLeader: true, Faults: []string{"hung leader"}}, []check.Rule{TimelyWrites}},
	{"paused-disk", Config{Slow: true, ExitOnPause: true, Faults: []string{"paused storage"}}, nil},
	{"lease-stall", Config{Slow: true, Faults: []string{"slow apply", "paused storage"}}, []check.Rule{LeasesLive}},
	{"send-time", Config{Slow: true, Faults: []string{"late link"}}, []check.Rule{MaxStale}},
	{"slow-election", Config{Slow: true, Faults: []string{"slow storage", "kill"}}, []check.Rule{TimelyWrites}},
	{"state-lock", Config{Slow: true, Faults: []string{"slow apply"}}, []check.Rule{FewElections}},
	{"request-size", Config{Slow: true, Faults: []string{"late link", "many writes"}}, []check.Rule{CatchesUp}},
	{"await-return", Config{Slow: true, Faults: []string{"restart"}}, []check.Rule{CatchesUp}},
}

// The simulation detects each broken rule. For the hardest, about one run in four does, so a miss in
// all runs is not chance.
func TestBrokenRule(t *testing.T) {
	const runs = 60
	for _, c := range controls {
		t.Run(c.rule, func(t *testing.T) {
			t.Setenv("KEYVAL_UNSAFE", c.rule)
			for seed := range uint64(runs) {
				config := c.config
				config.Seed, config.Nodes, config.Length = seed+1, 3, 4*time.Minute
				if config.BareSnapshots {
					config.SnapshotDir = t.TempDir()
				}
				if found := noticed(Run(t, config), c.breaks); found != "" {
					t.Logf("noticed in run %d: %s", seed+1, found)
					return
				}
			}
			t.Errorf("%d runs noticed nothing", runs)
		})
	}
}

// noticed describes the evidence that one of the guarantees was violated or, if there are none, that a
// node is down. It is empty if there is no evidence.
func noticed(r *Result, breaks []check.Rule) string {
	if breaks == nil && r.Down != nil {
		return r.Down.Error()
	}
	for _, v := range r.Violations {
		if slices.Contains(breaks, v.Rule) {
			return v.String()
		}
	}
	return ""
}
