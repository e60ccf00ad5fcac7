package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/logstore/logstoretest"
)

// shipped lists keyval's stores, with all their wrappers.
var shipped = []string{"bolt", "wal", "pebble", "sqlite", "inmem"}

func outcome(s logstoretest.Verdict, rule string) logstoretest.Outcome {
	for _, r := range s.Rules {
		if r.Rule == rule {
			return r.Outcome
		}
	}
	return ""
}

// page returns the text of docs/bench/log-stores.md.
func page(c logstoretest.Card) string {
	var b strings.Builder
	fmt.Fprintf(&b, intro, c.Measured, c.Seeds, c.Cuts)
	verdicts(&b, c)
	b.WriteString(findingsIntro)
	findings(&b, c, logstoretest.Verdict.Faults)
	b.WriteString(adviceIntro)
	findings(&b, c, logstoretest.Verdict.Advice)
	speeds(&b, c)
	b.WriteString(countsIntro)
	summary(&b, c)
	causes(&b, c)
	b.WriteString(seenIntro)
	for _, s := range c.Stores {
		for _, crash := range s.Crashes {
			if crash.Failures > 0 {
				fmt.Fprintf(&b, "- `%s`, %s, with %d of %d seeds: `%s`\n", s.Name, crash.Part, len(crash.Seeds), c.Seeds, strings.ReplaceAll(crash.First, "`", "'"))
			}
		}
	}
	b.WriteString(rulesIntro)
	table(&b, c)
	return b.String()
}

func row(b *strings.Builder, cells ...string) {
	fmt.Fprintf(b, "| %s |\n", strings.Join(cells, " | "))
}

// verdicts gives each store that has a fault a line, and lists the others in one.
func verdicts(b *strings.Builder, c logstoretest.Card) {
	var passing []string
	for _, s := range c.Stores {
		if s.MeetsContract() {
			passing = append(passing, title(s))
		} else {
			fmt.Fprintf(b, "- %s %s.\n", title(s), s.Summary())
		}
	}
	if len(passing) > 0 {
		fmt.Fprintf(b, "- These pass all checks that Raft relies on: %s.\n", strings.Join(passing, ", "))
	}
}

// findings writes a row for each answer to the findings that of selects.
func findings(b *strings.Builder, c logstoretest.Card, of func(logstoretest.Verdict) []logstoretest.Finding) {
	for _, s := range c.Stores {
		var found []string
		for _, f := range of(s) {
			found = append(found, f.Name)
		}
		for _, a := range answers() {
			// A power loss does not always expose a store's bugs.
			shown := slices.DeleteFunc(slices.Clone(a.breaks), func(f string) bool { return !slices.Contains(found, f) })
			if a.store == s.Name && len(shown) > 0 {
				row(b, "`"+a.store+"`", "`"+strings.Join(shown, "`, `")+"`", a.means, a.fix)
			}
		}
	}
}

func causes(b *strings.Builder, c logstoretest.Card) {
	b.WriteString(causesIntro)
	for _, s := range c.Stores {
		for _, cause := range s.Causes() {
			row(b, title(s), cause.String(), strconv.Itoa(cause.Failures))
		}
	}
}

func summary(b *strings.Builder, c logstoretest.Card) {
	row(b, "store", "Raft's rules", "advice", "power cuts", "torn writes", "disk errors", "full disk", "flipped bits")
	b.WriteString("|---|---|---|---|---|---|---|---|\n")
	for _, s := range c.Stores {
		cells := []string{title(s), kept(s, true), kept(s, false), "–", "–", "–", "–", "–"}
		for i, p := range s.Crashes {
			cells[3+i] = fmt.Sprintf("%d of %d", p.Passed(), p.Checks)
		}
		row(b, cells...)
	}
}

func speeds(b *strings.Builder, c logstoretest.Card) {
	operations := c.Operations()
	if len(operations) == 0 {
		return
	}
	b.WriteString(speedsIntro)
	row(b, append([]string{"store"}, operations...)...)
	b.WriteString("|---" + strings.Repeat("|---", len(operations)) + "|\n")
	for _, s := range c.Stores {
		if len(s.Speeds) == 0 {
			continue
		}
		cells := []string{title(s)}
		for _, o := range operations {
			cell := "–"
			if speed, ok := s.SpeedOf(o); ok {
				cell = speed.String()
			}
			cells = append(cells, cell)
		}
		row(b, cells...)
	}
}

func kept(s logstoretest.Verdict, ofRaft bool) string {
	kept, asked := 0, 0
	for _, r := range logstoretest.Rules() {
		if r.RequiredByRaft() != ofRaft {
			continue
		}
		switch outcome(s, r.Name) {
		case logstoretest.Passed:
			kept++
			asked++
		case logstoretest.Broken:
			asked++
		}
	}
	return fmt.Sprintf("%d of %d", kept, asked)
}

func title(s logstoretest.Verdict) string {
	if slices.Contains(shipped, s.Name) {
		return "**`" + s.Name + "`**"
	}
	return strings.TrimSpace("`" + s.Name + "` " + s.Version)
}

func table(b *strings.Builder, c logstoretest.Card) {
	head, line := []string{"rule"}, "|---"
	for _, s := range c.Stores {
		head = append(head, "`"+s.Name+"`")
		line += "|:-:"
	}
	row(b, append(head, "in words", "relied on by")...)
	b.WriteString(line + "|---|---|\n")
	marks := map[logstoretest.Outcome]string{logstoretest.Passed: "✓", logstoretest.Broken: "✗", logstoretest.Unsupported: "–"}
	for _, r := range logstoretest.Rules() {
		cells := []string{"`" + r.Name + "`"}
		for _, s := range c.Stores {
			cells = append(cells, marks[outcome(s, r.Name)])
		}
		source := "advice"
		if r.RequiredByRaft() {
			source = "`" + r.Source + "`"
		}
		row(b, append(cells, strings.ReplaceAll(r.Description, "|", `\|`), source)...)
	}
}

// The fixed text of the page, between its tables.

const intro = `# Log store scorecard

Each log store as published, and in bold as keyval ships it, checked with the [conformance kit](../custom-backends.md#test-a-log-store). ` + "`make scorecard`" + ` wrote this page on %s, from %d runs with %d power cuts each. Some stores lose entries only in some runs.

The verdict covers what hashicorp/raft v1.7.3 relies on: its rules, and that a store opens with everything that it acknowledged after a power cut, a torn write, a disk error or a full disk. The simulated disk keeps only what POSIX promises.

`

const adviceIntro = `
## Advice

Raft does not rely on these, so they are not part of the verdict. keyval's stores must pass every rule, including advice.

| store | differs in | behavior | in keyval |
|---|---|---|---|
`

const countsIntro = `
## Checks

The rules passed, and the checks passed after each kind of fault. One missing sync can fail hundreds of checks, so these counts do not rank the stores. Detecting flipped bits is advice.

`

const causesIntro = `
To find the cause of a failed check, the kit repeats it on a disk that makes up for one kind of missing sync. "ext4 hides" means that the check passes once syncing a new file also makes its name durable, as it does on ext4.

| store | cause | failed checks |
|---|---|---|
`

const speedsIntro = `
## Speed

Time relative to the fastest store, and the median. The stores took turns, so background load affected them equally. The ratios hold on other disks; the times do not. A store that skips syncs looks fast, so check its power cuts first.

![How long each log store takes for each operation](log-stores.svg)

`

const findingsIntro = `
## Faults and fixes

| store | fails | fault | in keyval |
|---|---|---|---|
`

const seenIntro = `
## Example failures

One failure for each kind of fault, with the missing sync if the test file system can identify it.

`

const rulesIntro = `
## Every rule

✓ passed, ✗ failed, – not applicable. The last column names the function of hashicorp/raft v1.7.3 that relies on the rule, or the interface that documents it.

`
