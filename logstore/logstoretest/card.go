package logstoretest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/forkbikash/keyval/logstore/syncprobe"
)

// Card holds the results of [Scorecard], in the form written to JSON.
type Card struct {
	Measured  string    `json:"measured"` // date
	On        string    `json:"on"`       // operating system and processor
	Seeds     int       `json:"seeds"`
	Cuts      int       `json:"cuts"`
	NoCrashes string    `json:"no_crashes,omitempty"` // why crashes could not be simulated
	Stores    []Verdict `json:"stores"`
}

// Verdict holds the results for one store.
type Verdict struct {
	Name     string        `json:"name"`
	Version  string        `json:"version,omitempty"`
	Volatile bool          `json:"volatile,omitempty"`
	Seconds  int           `json:"seconds"`
	Rules    []RuleResult  `json:"rules"`
	Crashes  []CrashResult `json:"crashes,omitempty"`

	// Sync estimates whether the store syncs, if the outcome is Unchecked. It never decides the verdict.
	Sync *syncprobe.Result `json:"sync,omitempty"`

	// Stopped says why the store ended the run early, if it did.
	Stopped string `json:"stopped,omitempty"`

	// Headline and Passes record Summary and MeetsContract for readers of the JSON.
	Headline string `json:"headline"`
	Passes   bool   `json:"passes"`

	// Outcome is [Broken] if the store has faults, [Passed] if it meets the contract, and
	// otherwise [Unchecked].
	Outcome Outcome `json:"outcome,omitempty"`

	// NotChecked lists the checks that the verdict needs and that did not run, and how to run them.
	NotChecked []string `json:"not_checked,omitempty"`
}

// Outcome is the result of checking a rule, or a whole store.
type Outcome string

// The outcomes.
const (
	Passed      Outcome = "kept"
	Broken      Outcome = "broken"
	Unsupported Outcome = "lacks" // the rule covers a feature that the store lacks

	// Unchecked is for a check that applies, but did not run.
	Unchecked Outcome = "unchecked"
)

// RuleResult is a store's result for one rule.
type RuleResult struct {
	Rule    string  `json:"rule"`
	Outcome Outcome `json:"outcome"`
	Why     string  `json:"why,omitempty"`
	Advice  bool    `json:"advice,omitempty"` // Raft does not rely on the rule
}

// CrashResult is a store's result for one kind of fault, over all seeds.
type CrashResult struct {
	Part     string   `json:"part"`
	Checks   int      `json:"checks"`
	Failures int      `json:"failures"`
	Seeds    []uint64 `json:"seeds,omitempty"`  // the seeds that failed
	First    string   `json:"first,omitempty"`  // the first failure, with its cause if known
	Causes   []Cause  `json:"causes,omitempty"` // of all failures; none for advice
	Advice   bool     `json:"advice,omitempty"` // Raft does not rely on the part

	// Guarded is the number of failures that do not occur if all files are synced before a restart, as
	// keyval's guard does.
	Guarded int `json:"guarded,omitempty"`

	// NotChecked says why the kit could not observe the store in this part, if so.
	NotChecked string `json:"not_checked,omitempty"`

	// Note is a remark on the part, as a predicate: "began no new file".
	Note string `json:"note,omitempty"`
}

// Passed returns the number of checks that passed.
func (c CrashResult) Passed() int { return c.Checks - c.Failures }

// MeetsContract reports whether the store provides everything that hashicorp/raft relies on: it
// passes Raft's rules, and retains acknowledged data through power cuts, torn writes,
// disk errors, full disks and restarts. Advice and file corruption are not included. It is false
// if any of that was not checked.
func (v Verdict) MeetsContract() bool {
	return v.Stopped == "" && len(v.loses()) == 0 && v.count(true, Broken) == 0 && len(v.omissions()) == 0
}

func (v Verdict) outcome() Outcome {
	switch {
	case len(v.Faults()) > 0:
		return Broken
	case v.MeetsContract():
		return Passed
	}
	return Unchecked
}

// crashNeeds says where crashes can be simulated.
const crashNeeds = "run it on Linux with FUSE (/dev/fuse), as root or with fusermount"

// An omission is a group of checks that the verdict needs and that did not run.
type omission struct{ what, remedy string }

func (v Verdict) omissions() (all []omission) {
	if v.Stopped != "" {
		return []omission{{"the remaining rules and faults", "fix what stopped the run"}}
	}
	var rules, faults []string
	var why string
	for _, r := range Rules() {
		applies := r.RequiredByRaft() && !(r.Durable && v.Volatile)
		ran := func(found RuleResult) bool {
			return found.Rule == r.Name && (found.Outcome == Passed || found.Outcome == Broken)
		}
		if applies && !slices.ContainsFunc(v.Rules, ran) {
			rules = append(rules, r.Name)
		}
	}
	if len(rules) > 0 {
		all = append(all, omission{fmt.Sprintf("%d of Raft's rules", len(rules)), "make sure that Lacks matches none of " + strings.Join(rules, ", ")})
	}
	for _, name := range crashNames() {
		if c := v.crash(name); !isAdvice(name) && (c.Checks == 0 || c.NotChecked != "") {
			faults, why = append(faults, name), cmp.Or(why, c.NotChecked)
		}
	}
	switch {
	case v.Volatile:
	case len(v.Crashes) == 0:
		all = append(all, omission{"power cuts and disk faults", crashNeeds})
	case len(faults) > 0:
		all = append(all, omission{strings.Join(faults, ", "), cmp.Or(why, "the store must write and sync files in the directory that Open gets")})
	}
	return all
}

// crash returns the result for one of crashNames, which has no checks if it did not run.
func (v Verdict) crash(name string) CrashResult {
	for _, c := range v.Crashes {
		if c.Part == name {
			return c
		}
	}
	return CrashResult{}
}

// Causes returns the causes of all failures after crashes, the most frequent first.
func (v Verdict) Causes() (all []Cause) {
	for _, c := range v.Crashes {
		all = mergeCauses(all, c.Causes...)
	}
	return all
}

// loses returns the kinds of fault after which data was lost or the store did not open.
func (v Verdict) loses() (parts []string) {
	for _, c := range v.Crashes {
		if c.Failures > 0 && !isAdvice(c.Part) {
			parts = append(parts, c.Part)
		}
	}
	return parts
}

func (v Verdict) count(ofRaft bool, outcomes ...Outcome) (n int) {
	raft := make(map[string]bool)
	for _, r := range Rules() {
		raft[r.Name] = r.RequiredByRaft()
	}
	for _, r := range v.Rules {
		for _, o := range outcomes {
			if r.Outcome == o && raft[r.Rule] == ofRaft {
				n++
			}
		}
	}
	return n
}

// firstBroken returns the first rule of Raft's that the store breaks.
func (v Verdict) firstBroken() Rule {
	for _, r := range Rules() {
		if r.RequiredByRaft() && slices.ContainsFunc(v.Rules, func(found RuleResult) bool { return found.Rule == r.Name && found.Outcome == Broken }) {
			return r
		}
	}
	return Rule{}
}

// Summary returns the verdict in one line, worst finding first. It names the most frequent
// causes of failures after crashes, and leaves out advice, except for a limit on the size of entries.
func (v Verdict) Summary() string {
	if v.Stopped != "" {
		return "could not be checked: " + v.Stopped
	}
	said := v.summary()
	for _, c := range v.Crashes {
		if c.Note != "" {
			said += "; " + c.Note
		}
	}
	for _, r := range v.Rules {
		if limit, _, _ := strings.Cut(r.Why, ":"); r.Rule == limitRule && strings.HasPrefix(limit, limitPrefix) {
			said += "; " + strings.TrimPrefix(limit, "the store ")
		}
	}
	return said
}

func (v Verdict) summary() string {
	var said []string
	switch outcome := v.outcome(); {
	case outcome == Passed && v.Volatile:
		return "passes all checks that Raft relies on, except that it is volatile"
	case outcome == Passed:
		return "passes all checks that Raft relies on"
	case outcome == Unchecked:
		said = append(said, "is not certified")
	}
	causes, broken := v.Causes(), v.count(true, Broken)
	if broken > 0 {
		// The simplest rule comes first. Its cause usually breaks others too, and the checks after a crash.
		said = append(said, fmt.Sprintf("breaks %d of %d rules that Raft relies on, beginning with %q", broken, v.count(true, Broken, Passed), v.firstBroken().Description))
		causes = slices.DeleteFunc(causes, func(c Cause) bool { return c.Kind == causeOther })
	}
	const named = 3
	for i, c := range causes {
		if i == named {
			said = append(said, "has less frequent faults too")
			break
		}
		said = append(said, c.String())
	}
	if lost := v.loses(); len(lost) > 0 && len(v.Causes()) == 0 { // results of an earlier release
		said = append(said, "loses data or fails to open after "+strings.Join(lost, ", "))
	}
	omissions := v.omissions()
	for _, o := range omissions {
		said = append(said, "not checked: "+o.what)
	}
	if broken == 0 && len(omissions) == 0 {
		said = append(said, "passes all other checks that Raft relies on")
	}
	return strings.Join(said, "; ")
}

// Findings returns the store's failures, most important first: data lost in crashes, then
// broken rules that Raft relies on, then advice.
func (v Verdict) Findings() []Finding { return append(v.Faults(), v.Advice()...) }

// Faults returns the findings that decide the verdict.
func (v Verdict) Faults() []Finding { return v.findings(true) }

// Advice returns the findings that Raft does not depend on, including undetected corruption.
func (v Verdict) Advice() []Finding { return v.findings(false) }

func (v Verdict) findings(ofRaft bool) (all []Finding) {
	for _, c := range v.Crashes {
		if c.Failures > 0 && isAdvice(c.Part) != ofRaft {
			text := fmt.Sprintf("%d of %d checks failed, with %d of the seeds: %s", c.Failures, c.Checks, len(c.Seeds), c.First)
			if guard := c.withGuard(); guard != "" {
				text += " (" + guard + ")"
			}
			all = append(all, Finding{c.Part, text})
		}
	}
	for _, r := range Rules() {
		i := slices.IndexFunc(v.Rules, func(found RuleResult) bool { return found.Rule == r.Name })
		if r.RequiredByRaft() == ofRaft && i >= 0 && v.Rules[i].Outcome == Broken {
			all = append(all, Finding{r.Name, fmt.Sprintf("%s (%s): %s", r.Description, r.Source, v.Rules[i].Why)})
		}
	}
	return all
}

// Finding is one failure of a store.
type Finding struct{ Name, Text string }

// JSON writes the card as one document.
func (c *Card) JSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "\t")
	e.SetEscapeHTML(false)
	return e.Encode(c)
}

// Text writes the verdicts, a table of all stores, and then the findings for each.
func (c *Card) Text(w io.Writer) error {
	var verdicts strings.Builder
	for _, v := range c.Stores {
		fmt.Fprintf(&verdicts, "%s %s\n", v.title(), v.Summary())
		if v.Sync != nil {
			fmt.Fprintf(&verdicts, "%s %s\n", v.title(), v.Sync)
		}
	}
	if _, err := fmt.Fprintln(w, verdicts.String()); err != nil {
		return err
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	line := func(cells ...string) { _, _ = fmt.Fprintln(t, strings.Join(cells, "\t")) } // Flush has the error
	line(append([]string{"store", "Raft's rules", "advice"}, crashNames()...)...)
	for _, v := range c.Stores {
		line(append([]string{v.title(), v.kept(true), v.kept(false)}, v.survived()...)...)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	var b strings.Builder
	list := func(title string, findings []Finding) {
		if len(findings) > 0 {
			fmt.Fprintf(&b, "\n%s:\n", title)
		}
		for _, f := range findings {
			fmt.Fprintf(&b, "  %s: %s\n", f.Name, f.Text)
		}
	}
	if c.NoCrashes != "" {
		fmt.Fprintf(&b, "\nPower cuts could not be simulated: %s\n", c.NoCrashes)
	}
	list("Promises, of which only "+restartPart+" is part of the verdict", promiseLegend())
	for _, v := range c.Stores {
		var omitted, causes []Finding
		for _, o := range v.omissions() {
			omitted = append(omitted, Finding{o.what, o.remedy})
		}
		list("Not checked in "+v.title(), omitted)
		for _, c := range v.Causes() {
			causes = append(causes, Finding{fmt.Sprintf("%d of the failed checks", c.Failures), c.String()})
		}
		list("Causes in "+v.title(), causes)
		list("Faults of "+v.title(), v.Faults())
		list("Advice for "+v.title()+", which Raft does not rely on", v.Advice())
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func (v Verdict) title() string { return strings.TrimSpace(v.Name + " " + v.Version) }

func (v Verdict) kept(ofRaft bool) string {
	if v.Stopped != "" {
		return "not checked"
	}
	return fmt.Sprintf("%d of %d", v.count(ofRaft, Passed), v.count(ofRaft, Passed, Broken, Unchecked))
}

const (
	cutsPart     = "cuts"
	tornPart     = "torn writes"
	errorsPart   = "disk errors"
	fullPart     = "full disk"
	restartPart  = "SafeRestart"
	failStopPart = "FailStop"
	votePart     = "AtomicVote"
	damagePart   = "flipped bits"
)

func crashNames() []string {
	return []string{cutsPart, tornPart, errorsPart, fullPart, restartPart, failStopPart, votePart, damagePart}
}

// isAdvice reports whether one of crashNames is left out of the verdict.
func isAdvice(part string) bool {
	return part == failStopPart || part == votePart || part == damagePart
}

// survived returns a table cell for each of crashNames.
func (v Verdict) survived() (cells []string) {
	for _, name := range crashNames() {
		cell := "not checked"
		if c := v.crash(name); c.Failures > 0 || c.Checks > 0 && c.NotChecked == "" {
			cell = fmt.Sprintf("%d of %d", c.Passed(), c.Checks)
		} else if v.Volatile {
			cell = "–"
		}
		cells = append(cells, cell)
	}
	return cells
}

// promiseLegend explains the parts that a scorecard has for each CrashPromise.
func promiseLegend() []Finding {
	return []Finding{
		{restartPart, "the store opens after a kill or a disk error, and what it finds is durable"},
		{failStopPart, "no write is accepted after one has failed; " + guardMakesUp},
		{votePart, "a crash never leaves half a vote; " + guardMakesUp},
	}
}

const guardMakesUp = "keyval's guard makes up for this"

// withGuard says what keyval's guard does about the failures, or returns "".
func (c CrashResult) withGuard() string {
	switch {
	case c.Part == failStopPart || c.Part == votePart || c.Guarded == c.Failures:
		return guardMakesUp
	case c.Guarded > 0:
		return fmt.Sprintf("keyval's guard prevents only %d of the failures, by syncing all files after a kill", c.Guarded)
	}
	return ""
}
