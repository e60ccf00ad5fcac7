package main

import (
	"bytes"
	"os"
	"os/exec"
	"regexp"
	"testing"
)

// The manual shows BenchmarkCommit, which puts the store into the table.
func TestPage(t *testing.T) {
	code, err := os.ReadFile("bench_test.go")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../docs/custom-backends.md")
	if err != nil {
		t.Fatal(err)
	}
	if start := bytes.Index(code, []byte("func Benchmark")); start < 0 || !bytes.Contains(page, code[start:]) {
		t.Error("docs/custom-backends.md shows other code than bench_test.go")
	}
	out, err := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^$", "-test.bench=Commit/mine/3/clients=1/zones", "-test.benchtime=5x").CombinedOutput()
	if table := regexp.MustCompile(`limit \| +mine \|\n.*\n\| zones +\| +3 \| +1 \| +[\d.]+ \| +[\d.]+ / +[\d.]+`); err != nil || !table.Match(out) {
		t.Errorf("the benchmark printed no table with the store: %v\n%s", err, out)
	}
}
