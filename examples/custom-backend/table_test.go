package main

import (
	"os"
	"os/exec"
	"regexp"
	"testing"
)

// BenchmarkCommit puts the store into the table.
func TestTable(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^$", "-test.bench=Commit/mine/3/clients=1/zones", "-test.benchtime=5x").CombinedOutput()
	if table := regexp.MustCompile(`limit \| +mine \|\n.*\n\| zones +\| +3 \| +1 \| +[\d.]+ \| +[\d.]+ / +[\d.]+`); err != nil || !table.Match(out) {
		t.Errorf("the benchmark printed no table with the store: %v\n%s", err, out)
	}
}
