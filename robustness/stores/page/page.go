package main

import (
	"fmt"
	"slices"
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
	summary(&b, c)
	speeds(&b, c)
	b.WriteString(findingsIntro)
	for _, s := range c.Stores {
		var found []string
		for _, f := range s.Findings() {
			found = append(found, f.Name)
		}
		for _, a := range answers() {
			// A power loss does not always expose a store's bugs.
			shown := slices.DeleteFunc(slices.Clone(a.breaks), func(f string) bool { return !slices.Contains(found, f) })
			if a.store == s.Name && len(shown) > 0 {
				row(&b, "`"+a.store+"`", "`"+strings.Join(shown, "`, `")+"`", a.means, a.fix)
			}
		}
	}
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

func summary(b *strings.Builder, c logstoretest.Card) {
	row(b, "store", "Raft's rules", "others", "power cuts", "torn writes", "disk errors", "full disk", "flipped bits")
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
		if r.OfRaft() != ofRaft {
			continue
		}
		switch outcome(s, r.Name) {
		case logstoretest.Kept:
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
	marks := map[logstoretest.Outcome]string{logstoretest.Kept: "✓", logstoretest.Broken: "✗", logstoretest.Lacks: "–"}
	for _, r := range logstoretest.Rules() {
		cells := []string{"`" + r.Name + "`"}
		for _, s := range c.Stores {
			cells = append(cells, marks[outcome(s, r.Name)])
		}
		row(b, append(cells, strings.ReplaceAll(r.Says, "|", `\|`), "`"+r.Relies+"`")...)
	}
}

// The fixed text of the page, between its tables.

const intro = `# Log stores, held to every rule

Each built-in log store as its authors publish it, and in bold as keyval ships it, against the [conformance kit](../custom-backends.md#test-a-log-store). Measured on %s by ` + "`make scorecard`" + `, which writes this page, in %d different runs with %d power cuts each: one proves little, for some stores lose entries in one run and none in the next.

Rules kept, those that Raft relies on and the others apart, and checks passed after each kind of fault: the power goes (at every sync and at random moments), the last write is torn, a write or sync fails, the disk is full, a bit of the files flips. After each the store must open with all that it acknowledged, or say that it cannot. A store in memory has no files to lose.

`

const speedsIntro = `
## How fast they are

As many times as long as the quickest takes, and the median. The stores took turns, so that whatever else the machine did met them alike; the ratios hold on other disks, the times do not. What a store does not sync it need not wait for, so look at its power cuts first.

![How long each log store takes for each operation](log-stores.svg)

`

const findingsIntro = `
## What goes wrong, and what keyval does about it

| store | breaks | so | in keyval |
|---|---|---|---|
`

const seenIntro = `
## What was seen

The most telling failure after each kind of fault. Where the test file system knows what the store should have synced, it says so.

`

const rulesIntro = `
## Every rule

✓ kept, ✗ broken, – about something that the store does not have. The last column names the function of hashicorp/raft v1.7.3 that goes wrong, or the place in keyval's own contract.

`
