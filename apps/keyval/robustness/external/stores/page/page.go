package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/logstore/logstoretest"
)

// shipped lists keyval's stores, with all their wrappers.
var shipped = []string{"bolt", "wal", "pebble", "sqlite", "inmem"}

// page returns the text of docs/bench/log-stores.md.
func page(c logstoretest.Card) string {
	var b strings.Builder
	b.WriteString("# Log store scorecard\n\n")
	verdicts(&b, c)
	fmt.Fprintf(&b, method, c.Measured, c.Seeds)
	b.WriteString(faultsIntro)
	faults(&b, c)
	return b.String()
}

func row(b *strings.Builder, cells ...string) {
	fmt.Fprintf(b, "| %s |\n", strings.Join(cells, " | "))
}

// verdicts writes a row for each store, with the checks that it passed.
func verdicts(b *strings.Builder, c logstoretest.Card) {
	parts := []string{"cuts", "torn writes", "disk errors", "full disk", "SafeRestart"}
	row(b, "store", "verdict", "Raft's rules", "power cuts", "torn writes", "disk errors", "full disk", "restarts")
	b.WriteString("|---|---|--:|--:|--:|--:|--:|--:|\n")
	for _, s := range c.Stores {
		var kept, rules int
		for _, r := range s.Rules {
			if !r.Advice && r.Outcome != logstoretest.Unsupported {
				rules++
			}
			if !r.Advice && r.Outcome == logstoretest.Passed {
				kept++
			}
		}
		cells := []string{title(s), verdict(s), share(kept, rules)}
		for _, name := range parts {
			var part logstoretest.CrashResult
			if i := slices.IndexFunc(s.Crashes, func(c logstoretest.CrashResult) bool { return c.Part == name }); i >= 0 {
				part = s.Crashes[i]
			}
			cells = append(cells, share(part.Passed(), part.Checks))
		}
		row(b, cells...)
	}
}

func verdict(s logstoretest.Verdict) string {
	switch {
	case len(s.Faults()) > 0:
		return "fails"
	case s.MeetsContract() && s.Volatile:
		return "follows the rules, but keeps nothing on disk"
	case s.MeetsContract():
		return "passes"
	}
	return "not checked"
}

func share(passed, checks int) string {
	if checks == 0 {
		return "–"
	}
	return fmt.Sprintf("%d of %d", passed, checks)
}

// faults writes a row for each answer to a fault.
func faults(b *strings.Builder, c logstoretest.Card) {
	for _, s := range c.Stores {
		var found []string
		for _, f := range s.Faults() {
			found = append(found, f.Name)
		}
		for _, a := range answers() {
			// A power loss does not always expose a store's bugs.
			if a.store == s.Name && slices.ContainsFunc(a.breaks, func(f string) bool { return slices.Contains(found, f) }) {
				row(b, title(s), a.means, a.fix)
			}
		}
	}
}

func title(s logstoretest.Verdict) string {
	if slices.Contains(shipped, s.Name) {
		return "**`" + s.Name + "`**"
	}
	return strings.TrimSpace("`" + s.Name + "` " + s.Version)
}

// The fixed text of the page, between its tables.

const method = `
The table has each log store as published, and in bold as keyval ships it, with the checks of the [conformance kit](../custom-backends.md#test-a-log-store) that it passed. ` + "`make scorecard`" + ` wrote this page on %s, from %d seeds. The [full results](../../apps/keyval/robustness/external/stores/page/results.json) have every rule and example failures.

A store passes if it follows the [rules](../reference/log-store-rules.md) that hashicorp/raft v1.7.3 relies on, and keeps all acknowledged data after a power cut, a torn write, a disk error or a full disk. It must also make durable what it finds after a restart. The simulated disk keeps only what POSIX promises. The number of checks depends on the system calls that a store makes, and a seed ends a kind of fault after eight failures. [Choose a log store](../log-stores.md) compares the stores' speed.
`

const faultsIntro = `
## Faults and fixes

Lesser findings, which Raft tolerates, are [listed with their fixes](../../apps/keyval/robustness/external/stores/page/answers.go). They include two promises that the [guard](../log-stores.md#the-guard) adds to any store: no write after a failed one, and no half-written vote. One finding applies to keyval's stores: the default guard can miss [damage to the newest entries](../log-stores.md#the-guard).

| store | fault | in keyval |
|---|---|---|
`
