package main

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/logstore/logstoretest"
)

// figures holds the output of the stores' BenchmarkSteady.
type figures struct {
	header    map[string]string    // what tools/scripts/measured.sh wrote above it
	rounds    map[figure][]float64 // a value for each round
	cannotRun map[string]bool      // the stores that failed in some round
}

type figure struct{ store, nodes, unit string }

var benchmarkName = regexp.MustCompile(`^BenchmarkSteady/store=(.+)/nodes=(\d+)/`)

func parseFigures(text string) figures {
	f := figures{make(map[string]string), make(map[figure][]float64), make(map[string]bool)}
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		name := benchmarkName.FindStringSubmatch(line)
		switch {
		case name != nil:
			fields := strings.Fields(line)
			for i := 2; i+1 < len(fields); i += 2 {
				if v, err := strconv.ParseFloat(fields[i], 64); err == nil {
					at := figure{name[1], name[2], fields[i+1]}
					f.rounds[at] = append(f.rounds[at], v)
				}
			}
		case key == "cannot-run":
			f.cannotRun[value] = true
		case f.header[key] == "":
			f.header[key] = value
		}
	}
	return f
}

// median returns +Inf if there is no figure.
func (f figures) median(store, nodes, unit string) float64 {
	all := slices.Sorted(slices.Values(f.rounds[figure{store, nodes, unit}]))
	if len(all) == 0 || f.cannotRun[store] {
		return math.Inf(1)
	}
	return (all[(len(all)-1)/2] + all[len(all)/2]) / 2
}

const dash = "–"

func (f figures) latency(store, nodes string) string {
	if math.IsInf(f.median(store, nodes, "p50-ms"), 0) {
		return dash
	}
	return f.withRange(store, nodes, "p50-ms") + " / " + f.withRange(store, nodes, "p99-ms")
}

// withRange returns a median, and the range of the rounds if there are several.
func (f figures) withRange(store, nodes, unit string) string {
	text, all := milliseconds(f.median(store, nodes, unit)), f.rounds[figure{store, nodes, unit}]
	if len(all) > 1 {
		text += " (" + milliseconds(slices.Min(all)) + dash + milliseconds(slices.Max(all)) + ")"
	}
	return text
}

func milliseconds(v float64) string {
	if v < 10 {
		return fmt.Sprintf("%.2f", v)
	}
	return fmt.Sprintf("%.1f", v)
}

func (f figures) written(store string) string {
	v := f.median(store, "3", "disk-B/write")
	if math.IsInf(v, 0) {
		return dash
	}
	text := fmt.Sprintf("%.0f", v)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

func isShipped(name string) bool { return slices.Contains(shipped, name) }

// engine returns the row of a store. The scorecard has some of keyval's stores twice: by their name with
// the guard, and by their package's without.
func engine(name string) string {
	if short := strings.TrimSuffix(name, "store"); isShipped(short) {
		return short
	}
	return name
}

// table returns a row for each store on disk: first those that pass, and among those the fastest.
func table(stores []logstoretest.Verdict, f figures) (string, error) {
	var rows []logstoretest.Verdict
	for _, s := range stores {
		s.Name = engine(s.Name)
		switch i := slices.IndexFunc(rows, func(r logstoretest.Verdict) bool { return r.Name == s.Name }); {
		case s.Volatile:
		case f.rounds[figure{s.Name, "3", "p50-ms"}] == nil && !f.cannotRun[s.Name]:
			return "", fmt.Errorf("%s was never measured: run make log-store-table", s.Name)
		case i < 0:
			rows = append(rows, s)
		case !s.MeetsContract():
			rows[i] = s
		}
	}
	rank := map[bool]int{true: 0, false: 1}
	slices.SortStableFunc(rows, func(a, b logstoretest.Verdict) int {
		return cmp.Or(rank[a.MeetsContract()]-rank[b.MeetsContract()], cmp.Compare(f.median(a.Name, "3", "p50-ms"), f.median(b.Name, "3", "p50-ms")))
	})
	var b strings.Builder
	row(&b, "store", "verdict", "3 nodes, p50 / p99 in ms", "5 nodes", "bytes written per write")
	b.WriteString("|---|---|--:|--:|--:|\n")
	for _, s := range rows {
		said := verdict(s)
		if !s.MeetsContract() {
			said += ": not recommended"
		}
		row(&b, title(s), said, f.latency(s.Name, "3"), f.latency(s.Name, "5"), f.written(s.Name))
	}
	return b.String(), nil
}

// method returns the note below the table.
func (f figures) method() string {
	return fmt.Sprintf("\nThe verdict is from [tests of Raft's rules, power cuts and disk errors](bench/log-stores.md), which check other people's stores without "+
		"[keyval's guard](#the-guard). The commit latencies are from one short steady run of [the benchmark](../bench/README.md), with every store behind the guard: "+
		"1,000 writes of 128 bytes per second, and all nodes on one machine. They are medians, with the range of the rounds in parentheses. "+
		"The bytes are what one of three nodes writes to its disk. A dash marks a store that cannot run. "+
		"`%s` measured this on %s at %s, on %s with %s CPUs.\n", f.header["command"], f.header["date"], f.header["commit"], f.header["cpu"], f.header["cpus"])
}
