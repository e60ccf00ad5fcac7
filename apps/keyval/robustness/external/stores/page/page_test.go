package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/logstore/logstoretest"
)

// The pages match the results, which cover every rule, and every finding has an answer.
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
	texts, err := pages(c)
	if err != nil {
		t.Fatal(err)
	}
	for file, want := range texts {
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Errorf("%s does not match the results: run go run . in this directory (%v)", file, err)
		}
	}
}

func TestTable(t *testing.T) {
	c, err := load(resultsFile)
	if err != nil {
		t.Fatal(err)
	}
	c.Stores = slices.DeleteFunc(c.Stores, func(s logstoretest.Verdict) bool {
		return !slices.Contains([]string{"wal", "raft-wal", "badger", "inmem"}, s.Name)
	})
	line := func(store, nodes, p50 string) string {
		return "BenchmarkSteady/store=" + store + "/nodes=" + nodes + "/value=128B/rate=1000/round=1-2 1 4608 disk-B/write " + p50 + " p50-ms 12.34 p99-ms\n"
	}
	text := line("wal", "3", "0.9") + line("wal", "3", "0.5") + line("wal", "3", "0.4") + line("wal", "5", "0.7") +
		line("raft-wal", "3", "0.1") + line("raft-wal", "5", "0.2") + line("badger", "3", "1") + line("badger", "5", "1")
	got, err := table(c.Stores, parseFigures(text+"cannot-run: badger\n"))
	if err != nil {
		t.Fatal(err)
	}
	rows := strings.Split(strings.TrimSpace(got), "\n")[2:]
	want := []string{"| passes | 0.50 (0.40–0.90) / 12.3 (12.3–12.3) | 0.70 / 12.3 | 4,608 |", "| fails: not recommended | 0.10 / 12.3 | 0.20 / 12.3 | 4,608 |", "| fails: not recommended | – | – | – |"}
	if !slices.EqualFunc(rows, want, strings.HasSuffix) {
		t.Errorf("got %q, want rows that end in %q", rows, want)
	}
	if got, err := table(c.Stores, parseFigures(line("wal", "3", "1"))); err == nil {
		t.Errorf("got %s, want an error for stores that were never measured", got)
	}
}

func TestMerge(t *testing.T) {
	card := func(seeds int, stores ...logstoretest.Verdict) logstoretest.Card {
		return logstoretest.Card{Seeds: seeds, Stores: stores}
	}
	a, b, newB, c := logstoretest.Verdict{Name: "a"}, logstoretest.Verdict{Name: "b"}, logstoretest.Verdict{Name: "b", Version: "v2"}, logstoretest.Verdict{Name: "c"}
	got, err := merge(card(5, a, b), card(5, c, newB))
	if err != nil || len(got.Stores) != 3 || got.Stores[1].Version != "v2" || got.Stores[2].Name != "c" {
		t.Errorf("got %+v, %v, want a, the new b, and c", got.Stores, err)
	}
	if _, err := merge(card(5, a), card(1, b)); err == nil {
		t.Error("got no error for a scorecard with fewer seeds")
	}
}
