package main

import (
	"os"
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
