package main

import (
	"os"
	"strings"
	"testing"
)

func TestPagesMatchResults(t *testing.T) {
	all, err := load("../../docs/bench")
	if err != nil {
		t.Fatal(err)
	}
	texts, err := all.pages("../..")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range texts {
		if got, err := os.ReadFile(name); err != nil || string(got) != want {
			t.Errorf("%s does not match the results in docs/bench: run make plots (%v)", name, err)
		}
	}
}

func TestSampleString(t *testing.T) {
	for want, s := range map[string]sample{
		"0.63":                {0.631},
		"0":                   {0, 0, 0},
		"10.9":                {10.9},
		"1,234,567":           {1234567},
		"1,554 (940–107,872)": {940, 1554, 107872},
		"2.50 (1.00–9.00)":    {1, 2, 3, 9},
	} {
		if got := s.String(); got != want {
			t.Errorf("%v: got %q, want %q", []float64(s), got, want)
		}
	}
}

func TestTableWithMissingResults(t *testing.T) {
	f := &results{all: []result{
		{"Run", map[string]string{"store": "etcd"}, map[string]float64{"s": 1}},
		{"Run", map[string]string{"store": "keyval"}, map[string]float64{"s": 2, "MB": 3}},
	}}
	took, memory, disk := row{"time", selection{what: "Run"}, "s"}, row{"memory", selection{what: "Run"}, "MB"}, row{"disk", selection{what: "Run"}, "GB"}
	columns := append([]column{{"other", "store=other"}}, stores...)
	const want = "| | etcd | keyval |\n|---|---:|---:|\n| time | 1.00 | 2.00 |\n| memory | | 3.00 |\n"
	if got, err := (table{columns: columns, rows: []row{took}, optional: []row{memory, disk}}).text(f); err != nil || got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	if got, err := (table{columns: columns, rows: []row{took, memory}}).text(f); err == nil {
		t.Errorf("got %q, want an error for the missing result", got)
	}
}

func TestCommitTableExplainsOnlyItsMarks(t *testing.T) {
	for cell, want := range map[string]bool{"3.0 / 4.0": false, "3.0 / 4.0 *": true} {
		table, err := readCommitTable("| network | nodes | clients | limit | wal |\n| zones | 3 | 1 | 2.0 | " + cell + " |\n")
		if text := table.text(); err != nil || strings.Contains(text, "marks cells") != want {
			t.Errorf("for %q, got %q, %v; want a footnote: %v", cell, text, err, want)
		}
	}
}
