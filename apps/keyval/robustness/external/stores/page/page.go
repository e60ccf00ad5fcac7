package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/logstore/logstoretest"
)

// shipped lists keyval's stores, with all their wrappers.
var shipped = []string{"bolt", "wal", "pebble", "sqlite", "inmem"}

// page returns the text of docs/bench/log-stores.md.
func page(c logstoretest.Card) string {
	var b strings.Builder
	fmt.Fprintf(&b, intro, c.Measured, c.Seeds, c.Cuts)
	verdicts(&b, c)
	b.WriteString(faultsIntro)
	faults(&b, c)
	return b.String()
}

func row(b *strings.Builder, cells ...string) {
	fmt.Fprintf(b, "| %s |\n", strings.Join(cells, " | "))
}

// verdicts names the stores that pass.
func verdicts(b *strings.Builder, c logstoretest.Card) {
	var passing []string
	for _, s := range c.Stores {
		if s.MeetsContract() {
			passing = append(passing, title(s))
		}
	}
	fmt.Fprintf(b, "These pass: %s.\n", strings.Join(passing, ", "))
	noted := make(map[string][]string)
	for _, s := range c.Stores {
		for _, part := range s.Crashes {
			if part.Note != "" {
				noted[part.Note] = append(noted[part.Note], title(s))
			}
		}
	}
	for _, note := range slices.Sorted(maps.Keys(noted)) {
		fmt.Fprintf(b, "\n%s %s.\n", strings.Join(noted[note], ", "), note)
	}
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

const intro = `# Log store scorecard

Each log store as published, and in bold as keyval ships it, checked with the [conformance kit](../custom-backends.md#test-a-log-store). ` + "`make scorecard`" + ` wrote this page on %s, from %d runs with %d power cuts each. The [full results](../../apps/keyval/robustness/external/stores/page/results.json) have every rule and example failures.

A store passes if it follows the rules that hashicorp/raft v1.7.3 relies on, and keeps all acknowledged data after a power cut, a torn write, a disk error or a full disk, also in large batches and where it changes files. It must also make durable what it finds after a restart. The simulated disk keeps only what POSIX promises. [Performance](../performance.md#which-log-store-and-three-nodes-or-five) compares their speed.

`

const faultsIntro = `
## Faults and fixes

Lesser findings, which Raft tolerates, are [listed with their fixes](../../apps/keyval/robustness/external/stores/page/answers.go). They include two promises that the [guard](../log-stores.md#the-guard) adds to any store: no write after a failed one, and no half-written vote. One finding applies to keyval's stores: the default guard can miss [damage to the newest entries](../log-stores.md#the-guard).

| store | fault | in keyval |
|---|---|---|
`
