package bench

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/storage/bytesize"
)

const (
	// minRounds is the number of rounds that show the noise.
	minRounds = 3

	// marginPercent is how far apart the rounds of two backends must be. Without a margin, three
	// rounds each of the same backend would seem to differ one time in ten.
	marginPercent = 20
)

// steadyResults are measurements of the steady state, in their order.
type steadyResults []steadyResult

func p50Of(r steadyResult) time.Duration   { return r.p50 }
func p99Of(r steadyResult) time.Duration   { return r.p99 }
func stallOf(r steadyResult) time.Duration { return r.stall }

func (rs steadyResults) byBackend() []steadyResults { return groupBy(rs, steadyResult.backend) }

// byLoad groups the results that differ only in their backend and round.
func (rs steadyResults) byLoad() []steadyResults {
	return groupBy(rs, func(r steadyResult) [2]int { return [2]int{r.value, r.nodes} })
}

// verdict returns the verdict on a backend. One failure outweighs all its other results.
func (rs steadyResults) verdict(backend string) (v verdict) {
	for _, r := range rs {
		if r.backend() == backend && v.err == nil {
			v = r.verdict
		}
	}
	return v
}

// steadyReport returns a table in Markdown and a conclusion, or both for each value of -cpu.
func steadyReport(all steadyResults) string {
	var b strings.Builder
	for _, rs := range groupBy(all, func(r steadyResult) int { return r.cpus }) {
		fmt.Fprintf(&b, "\nLatency in the steady state in ms, as medians of the rounds, with GOMAXPROCS=%d\n\n%s\n", rs[0].cpus, markdown(rs.table(all)))
		b.WriteString(list([]string{
			"The quiet p99 leaves out the writes during and soon after snapshots and truncations. The stall is the slowest write. " +
				"Disk is what one node writes per write, where the system can tell.",
			"The nodes share this machine's CPUs and disk, which overstates the cost of five nodes and of snapshots.",
			fmt.Sprintf("A difference counts if every round of one store takes over %d %% longer than every round of the other.", marginPercent),
			"Timings can expose a store that does not sync, but only the power cuts of package logstoretest show that it does.",
		}))
		b.WriteString("Conclusion\n\n" + list(rs.conclusion(all)))
	}
	return b.String()
}

// table returns the header and the rows. The verdicts are those of all.
func (rs steadyResults) table(all steadyResults) [][]string {
	table := [][]string{{"store", "nodes", "value", "writes/s", "p50", "p99", "quiet p99", "stall", "disk"}}
	for _, load := range rs.byLoad() {
		for _, rounds := range load.byBackend() {
			r, v := rounds[0], all.verdict(rounds[0].backend())
			row := []string{r.backend(), strconv.Itoa(r.nodes), bytesize.Exact(int64(r.value))}
			if v.unsafe() {
				row[0] += " (not durable)"
			}
			if v.err != nil {
				table = append(table, append(row, "failed", "", "", "", "", ""))
				continue
			}
			quiet, disk := markSkipped, markSkipped
			if d := medianOf(rounds, func(r steadyResult) time.Duration { return r.quietP99 }); d > 0 {
				quiet = millis(d)
			}
			if n := medianOf(rounds, func(r steadyResult) int64 { return r.disk }); n > 0 {
				disk = bytesize.Format(n)
			}
			table = append(table, append(row, fmt.Sprintf("%.0f", rounds.perSecond()),
				millis(medianOf(rounds, p50Of)), millis(medianOf(rounds, p99Of)), quiet, millis(medianOf(rounds, stallOf)), disk))
		}
	}
	return table
}

func (rs steadyResults) perSecond() float64 {
	return medianOf(rs, func(r steadyResult) float64 { return r.perSecond })
}

// conclusion names the backends that are in doubt, and compares the others under each load.
func (rs steadyResults) conclusion(all steadyResults) (items []string) {
	for _, backend := range rs.byBackend() {
		name := backend[0].backend()
		if doubt := all.verdict(name).doubt(); doubt != "" {
			items = append(items, fmt.Sprintf("%s is not ranked, because it %s.", name, doubt))
			rs = slices.DeleteFunc(slices.Clone(rs), func(r steadyResult) bool { return r.backend() == name })
		}
	}
	for _, load := range rs.byLoad() {
		r := load[0]
		items = append(items, fmt.Sprintf("%d nodes, %d writes of %s per second: %s",
			r.nodes, r.rate, bytesize.Exact(int64(r.value)), strings.Join(load.compare(), " ")))
	}
	return items
}

// compare returns sentences about the backends under one load.
func (rs steadyResults) compare() (sentences []string) {
	var ranked []steadyResults
	for _, rounds := range rs.byBackend() {
		if got := rounds.perSecond(); got < 0.9*float64(rounds[0].rate) {
			sentences = append(sentences, fmt.Sprintf("%s did not keep up, and reached %.0f per second.", rounds[0].backend(), got))
		} else {
			ranked = append(ranked, rounds)
		}
	}
	switch {
	case len(ranked) == 0:
		return sentences
	case len(ranked) == 1:
		return append(sentences, fmt.Sprintf("%s has a p99 of %s ms, and there is no other store to compare it with.",
			ranked[0][0].backend(), millis(medianOf(ranked[0], p99Of))))
	case slices.ContainsFunc(ranked, func(rounds steadyResults) bool { return len(rounds) < minRounds }):
		return append(sentences, fmt.Sprintf("It takes %d rounds to tell a difference from noise.", minRounds))
	}
	return append(sentences, rank(ranked, "p99", p99Of), rank(ranked, "p50", p50Of), rank(ranked, "stall", stallOf))
}

// rank returns a sentence that says which backends are clearly worse than the best in one figure.
func rank(backends []steadyResults, what string, figure func(steadyResult) time.Duration) string {
	backends = slices.SortedStableFunc(slices.Values(backends), func(a, b steadyResults) int {
		return cmp.Compare(medianOf(a, figure), medianOf(b, figure))
	})
	noise := slices.Max(figures(backends[0], figure)) * (100 + marginPercent) / 100
	var best, worse []string
	for _, rounds := range backends {
		text := fmt.Sprintf("%s (%s ms)", rounds[0].backend(), millis(medianOf(rounds, figure)))
		if slices.Min(figures(rounds, figure)) > noise {
			worse = append(worse, text)
		} else {
			best = append(best, text)
		}
	}
	if len(worse) == 0 {
		return fmt.Sprintf("The %s shows no difference beyond the noise.", what)
	}
	sentence := fmt.Sprintf("The %s of %s is lower than that of %s", what, best[0], strings.Join(worse, " and "))
	if len(best) > 1 {
		sentence += ", and no different from that of " + strings.Join(best[1:], " and ")
	}
	return sentence + "."
}
