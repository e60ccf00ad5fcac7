package main

import (
	"os"
	"slices"
	"testing"

	"github.com/forkbikash/keyval/logstore/logstoretest"
)

// The page matches the results, which cover every rule, and every finding has an answer.
func TestPage(t *testing.T) {
	c, err := load(resultsFile)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range c.Stores {
		checked := make(map[string]bool)
		for _, r := range s.Rules {
			checked[r.Rule] = r.Outcome != ""
		}
		for _, r := range logstoretest.Rules() {
			if !checked[r.Name] {
				t.Errorf("%s was not checked against %s: run make scorecard", s.Name, r.Name)
			}
		}
		if s.Stopped != "" || !s.MeetsContract() && len(s.Faults()) == 0 {
			t.Errorf("%s %s", s.Name, s.Summary())
		}
		for _, f := range s.Findings() {
			if slices.Contains(shipped, s.Name) && f.Name != "flipped bits" {
				t.Errorf("keyval's store %s breaks %s: %s", s.Name, f.Name, f.Text)
			}
			if !slices.ContainsFunc(answers(), func(a answer) bool { return a.store == s.Name && slices.Contains(a.breaks, f.Name) }) {
				t.Errorf("%s breaks %s, but answers.go has no entry for it: %s", s.Name, f.Name, f.Text)
			}
		}
	}
	text, err := os.ReadFile(pageFile)
	if err != nil {
		t.Fatal(err)
	}
	if string(text) != page(c) {
		t.Errorf("%s does not match %s: run make scorecard", pageFile, resultsFile)
	}
}
