package logstoretest

import (
	"strings"
	"testing"

	"github.com/forkbikash/keyval/logstore/syncprobe"
)

func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Verdict)
		want   Outcome
		says   string
	}{
		{"complete", func(*Verdict) {}, Passed, "passes all checks"},
		{"volatile", func(v *Verdict) { v.Volatile, v.Crashes = true, nil }, Passed, "it is volatile"},
		{"suspicious timing", func(v *Verdict) { v.Sync = &syncprobe.Result{Outcome: syncprobe.SeemsNotToSync} }, Passed, "seems not to sync"},
		{"no FUSE", func(v *Verdict) { v.Crashes = nil }, Unchecked, crashNeeds},
		{"no torn write", func(v *Verdict) { v.Crashes[1].Checks = 0 }, Unchecked, "not checked: torn writes"},
		{"out of sight", func(v *Verdict) { v.Crashes[3].NotChecked = "it needs links" }, Unchecked, "full disk: it needs links"},
		{"one file", func(v *Verdict) { v.Crashes[0].Note = "began no new file" }, Passed, "relies on; began no new file"},
		{"no sync in Open", func(v *Verdict) { v.Crashes[4].Failures, v.Crashes[4].Guarded = 1, 1 }, Broken, "(keyval's guard makes up for this)"},
		{"no rewrite in Open", func(v *Verdict) { v.Crashes[4].Failures, v.Crashes[4].Guarded = 3, 1 }, Broken, "prevents only 1 of the failures"},
		{"no restart", func(v *Verdict) { v.Crashes[4].Failures, v.Crashes[4].First = 1, failedToOpen }, Broken, failedToOpen + "\n"},
		{"no FailStop or AtomicVote", func(v *Verdict) { v.Crashes[5].Failures, v.Crashes[6].Failures = 1, 1 }, Passed, "(keyval's guard makes up for this)"},
		{"lower limit", func(v *Verdict) {
			v.Rules = append(v.Rules, RuleResult{Rule: limitRule, Outcome: Broken, Why: acceptsLargest(&lab{open: limitedTo(16 << 20)(newShelf()), dir: t.TempDir(), alive: func() {}}).Error()})
		}, Passed, "relies on; accepts entries of only about 16 MiB"},
		{"rule left out", func(v *Verdict) { v.Rules[0].Outcome = Unsupported }, Unchecked, "not checked: 1 of Raft's rules"},
		{"rule missing", func(v *Verdict) { v.Rules = v.Rules[1:] }, Unchecked, "not checked: 1 of Raft's rules"},
		{"broken rule and no FUSE", func(v *Verdict) { v.Rules[0].Outcome, v.Crashes = Broken, nil }, Broken, "not checked: power cuts"},
		{"loss and no torn write", func(v *Verdict) { v.Crashes[0].Failures, v.Crashes[1].Checks = 1, 0 }, Broken, "loses data"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var v Verdict
			for _, r := range Rules() {
				if r.RequiredByRaft() {
					v.Rules = append(v.Rules, RuleResult{Rule: r.Name, Outcome: Passed})
				}
			}
			for _, name := range crashNames() {
				v.Crashes = append(v.Crashes, CrashResult{Part: name, Checks: 1})
			}
			c.change(&v)
			var b strings.Builder
			if err := (&Card{Stores: []Verdict{v}}).Text(&b); err != nil {
				t.Fatal(err)
			}
			if got := v.outcome(); got != c.want || !strings.Contains(b.String(), c.says) {
				t.Errorf("got %s, want %s and %q in:\n%s", got, c.want, c.says, &b)
			}
			if passes := c.want == Passed; v.MeetsContract() != passes || strings.HasPrefix(v.Summary(), "passes") != passes {
				t.Errorf("got MeetsContract %t and %q for a store that is %s", v.MeetsContract(), v.Summary(), c.want)
			}
		})
	}
}

func TestNoEstimateBesideVerdict(t *testing.T) {
	o := ScorecardOptions{Progress: func(line string) { t.Errorf("a store was probed: %s", line) }, tmp: "missing"}
	o.probe(make([]Contestant, 2), []Verdict{{Outcome: Passed}, {Outcome: Broken}})
}
