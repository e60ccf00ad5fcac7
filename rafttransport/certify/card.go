package certify

import (
	"encoding/json"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/forkbikash/keyval/rafttransport/internal/kit"
	"github.com/forkbikash/keyval/rafttransport/transporttest"
)

// Card holds the results for a set of transports, as stored in scorecard.json.
type Card struct {
	Measured   string   `json:"measured"` // date
	On         string   `json:"on"`       // operating system and processor
	Raft       string   `json:"raft"`     // version of hashicorp/raft
	Transports []Result `json:"transports"`
}

// Result holds the results for one transport.
type Result struct {
	Name    string       `json:"name"`
	Version string       `json:"version,omitempty"`
	Seconds int          `json:"seconds"`
	Rules   []RuleResult `json:"rules"`

	// Stopped says why the transport ended the run early, if it did.
	Stopped string `json:"stopped,omitempty"`

	// Passes reports whether Outcome is [Passed].
	Passes bool `json:"passes"`

	// Outcome is the verdict on the rules that Raft relies on, and those about TLS: [Broken] if one
	// is broken, or else [Unchecked] if one did not run, or else [Passed].
	Outcome Outcome `json:"outcome,omitempty"`
}

// RuleResult is a transport's result for one rule.
type RuleResult struct {
	Rule    string  `json:"rule"`
	Outcome Outcome `json:"outcome"`
	Why     string  `json:"why,omitempty"`
	Advice  bool    `json:"advice,omitempty"` // Raft does not rely on the rule
}

// Outcome is the result of checking a rule, or a whole transport.
type Outcome string

// The outcomes.
const (
	Passed      Outcome = "kept"
	Broken      Outcome = "broken"
	Unsupported Outcome = "lacks" // the rule covers a feature that the transport lacks

	// Unchecked is for a check that applies, but did not run.
	Unchecked Outcome = "unchecked"
)

// of returns the result for rule.
func (r Result) of(rule transporttest.Rule) RuleResult {
	for _, found := range r.Rules {
		if found.Rule == rule.Name {
			return found
		}
	}
	return RuleResult{Rule: rule.Name, Outcome: Unchecked, Why: "the results lack this rule: run the kit again"}
}

// kept counts the passed and the applicable rules, either those of hashicorp/raft or
// the advice.
func (r Result) kept(ofRaft bool) (kept, asked int) {
	for _, rule := range transporttest.Rules() {
		if rule.RequiredByRaft() != ofRaft {
			continue
		}
		switch r.of(rule).Outcome {
		case Passed:
			kept++
			asked++
		case Broken, Unchecked:
			asked++
		}
	}
	return kept, asked
}

// outcome computes r.Outcome, which the results of earlier releases lack.
func (r Result) outcome() Outcome {
	outcome := Passed
	for _, rule := range transporttest.Rules() {
		if !rule.RequiredByRaft() && !aboutTLS(rule.Name) {
			continue
		}
		switch r.of(rule).Outcome {
		case Broken:
			return Broken
		case Unchecked:
			outcome = Unchecked
		}
	}
	return outcome
}

// verdict returns the outcome in words.
func (r Result) verdict() string {
	return map[Outcome]string{Passed: "passed", Broken: "failed", Unchecked: "not checked"}[r.outcome()]
}

func aboutTLS(rule string) bool { return strings.HasPrefix(rule, "tls") }

// brokenTLS returns the rules about Config.TLS that r breaks.
func (r Result) brokenTLS() (rules []string) {
	for _, found := range r.Rules {
		if found.Outcome == Broken && aboutTLS(found.Rule) {
			rules = append(rules, found.Rule)
		}
	}
	return rules
}

func (r Result) title() string { return strings.TrimSpace(r.Name + " " + r.Version) }

func (r Result) score(ofRaft bool) string {
	if r.Stopped != "" {
		return "not checked"
	}
	kept, asked := r.kept(ofRaft)
	return fmt.Sprintf("%d of %d", kept, asked)
}

// finding is a rule that is broken or was not checked.
type finding struct {
	Transport string
	Rule      transporttest.Rule
	Wrong     string
}

// findings returns the broken rules that hashicorp/raft relies on if ofRaft is set, and
// the others if not.
func (c Card) findings(ofRaft bool) (all []finding) {
	for _, r := range c.Transports {
		for _, rule := range transporttest.Rules() {
			if found := r.of(rule); rule.RequiredByRaft() == ofRaft && found.Outcome == Broken {
				all = append(all, finding{r.Name, rule, found.Why})
			}
		}
	}
	return all
}

// unchecked returns the rules that did not run, except those of a run that was stopped.
func (c Card) unchecked() (all []finding) {
	for _, r := range c.Transports {
		for _, rule := range transporttest.Rules() {
			if found := r.of(rule); r.Stopped == "" && found.Outcome == Unchecked {
				all = append(all, finding{r.Name, rule, found.Why})
			}
		}
	}
	return all
}

// text returns the table that is printed.
func (c Card) text() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 3, ' ', 0)
	_, _ = fmt.Fprintln(w, "TRANSPORT\tRAFT'S RULES\tADVICE\tVERDICT")
	for _, r := range c.Transports {
		_, _ = fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", r.title(), r.score(true), r.score(false), r.verdict())
	}
	_ = w.Flush() // writes to a strings.Builder never fail, here and below
	for _, r := range c.Transports {
		if r.Stopped != "" {
			fmt.Fprintf(&b, "\n%s could not be checked: %s\n", r.title(), r.Stopped)
		}
		if rules := r.brokenTLS(); len(rules) > 0 {
			fmt.Fprintf(&b, "\n%s accepts Config.TLS, but is not secure with it: it breaks %s. Use the configuration as given, or reject it in Open.\n", r.title(), strings.Join(rules, ", "))
		}
	}
	for i, f := range c.unchecked() {
		if i == 0 {
			b.WriteString("\nNot checked:\n")
		}
		fmt.Fprintf(&b, "  %s: %s: %s\n", f.Transport, f.Rule.Name, f.Wrong)
	}
	for _, part := range []struct {
		ofRaft bool
		title  string
	}{{true, "Broken rules that Raft relies on"}, {false, "Advice not followed, which Raft does not rely on"}} {
		for i, f := range c.findings(part.ofRaft) {
			if i == 0 {
				fmt.Fprintf(&b, "\n%s:\n", part.title)
			}
			fmt.Fprintf(&b, "  %s: %s: %s (%s): %s\n", f.Transport, f.Rule.Name, f.Rule.Description, f.Rule.Source, f.Wrong)
		}
	}
	return b.String()
}

// Write creates dir and writes the scorecard there: scorecard.json, index.html, and a
// badge for each transport, NAME.svg.
func (c Card) Write(dir string) error {
	data, err := json.MarshalIndent(c, "", "\t")
	if err != nil {
		return err
	}
	page, err := c.page()
	if err != nil {
		return err
	}
	files := map[string]string{"scorecard.json": string(data) + "\n", "index.html": page}
	for _, r := range c.Transports {
		files[fileName(r.Name)+".svg"] = r.badge()
	}
	return kit.WriteFiles(dir, files)
}

// fileName replaces the characters of name that are unsafe in file names or URLs.
func fileName(name string) string {
	return strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '.' || r == '_' {
			return r
		}
		return '-'
	}, name)
}
