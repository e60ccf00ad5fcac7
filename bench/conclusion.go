package bench

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/perf/benchmath"

	"github.com/forkbikash/keyval/storage/bytesize"
)

// minRounds is the number of rounds with which the rank test can tell a difference from noise.
const minRounds = 5

// steadyResults are measurements of the steady state, in their order.
type steadyResults []steadyResult

func p50Of(r steadyResult) time.Duration   { return r.p50 }
func p99Of(r steadyResult) time.Duration   { return r.p99 }
func stallOf(r steadyResult) time.Duration { return r.stall }

func (rs steadyResults) byBackend() []steadyResults { return groupBy(rs, steadyResult.backend) }

// byLoad groups the results that differ only in their backend and round.
func (rs steadyResults) byLoad() []steadyResults { return groupBy(rs, steadyResult.load) }

func (w workload) load() [2]int { return [2]int{w.value, w.nodes} }

// verdict returns the verdict on a backend. One failure outweighs all its other results.
func (rs steadyResults) verdict(backend string) (v verdict) {
	for _, r := range rs {
		if r.backend() == backend && v.err == nil {
			v = r.verdict
		}
	}
	return v
}

// steadyReport returns a table in Markdown, a conclusion and a recommendation, for each value of -cpu.
func steadyReport(all steadyResults) string {
	var b strings.Builder
	for _, rs := range groupBy(all, func(r steadyResult) int { return r.cpus }) {
		fmt.Fprintf(&b, "\nLatency in the steady state in ms, as medians of the rounds, with GOMAXPROCS=%d\n\n%s\n", rs[0].cpus, markdown(rs.table(all)))
		b.WriteString(list([]string{
			"The quiet p99 leaves out the writes during and soon after snapshots and truncations. The stall is the slowest write. " +
				"The volume is that of the values in one round. Disk is what one node writes per write, where the system can tell.",
			"The nodes share this machine's CPUs and disk, which overstates the cost of five nodes and of snapshots.",
			"A difference counts if a rank test of the rounds gives p < 0.05. More rounds decide more: -count=2 doubles them.",
			"Timings can expose a store that does not sync, but only the power cuts of package logstoretest show that it does.",
		}))
		trusted, doubts := rs.trusted(all)
		b.WriteString("Conclusion\n\n" + list(append(doubts, trusted.conclusion()...)))
		b.WriteString("Recommendation\n\n" + list(trusted.recommendation()))
	}
	return b.String()
}

// table returns the header and the rows. The verdicts are those of all.
func (rs steadyResults) table(all steadyResults) [][]string {
	table := [][]string{{"store", "nodes", "value", "volume", "writes/s", "p50", "p99", "quiet p99", "stall", "disk"}}
	for _, load := range rs.byLoad() {
		for _, rounds := range load.byBackend() {
			r, v := rounds[0], all.verdict(rounds[0].backend())
			row := []string{r.backend(), strconv.Itoa(r.nodes), bytesize.Exact(int64(r.value))}
			if v.unsafe() {
				row[0] += " (not durable)"
			}
			if v.err != nil {
				table = append(table, append(row, "failed", "", "", "", "", "", ""))
				continue
			}
			quiet, disk := markSkipped, markSkipped
			if d := medianOf(rounds, func(r steadyResult) time.Duration { return r.quietP99 }); d > 0 {
				quiet = millis(d)
			}
			if n := medianOf(rounds, func(r steadyResult) int64 { return r.disk }); n > 0 {
				disk = bytesize.Format(n)
			}
			table = append(table, append(row, rounds.volume(), fmt.Sprintf("%.0f", rounds.perSecond()),
				millis(medianOf(rounds, p50Of)), millis(medianOf(rounds, p99Of)), quiet, millis(medianOf(rounds, stallOf)), disk))
		}
	}
	return table
}

func (rs steadyResults) perSecond() float64 {
	return medianOf(rs, func(r steadyResult) float64 { return r.perSecond })
}

func (rs steadyResults) volume() string {
	return bytesize.Format(medianOf(rs, func(r steadyResult) int64 { return r.volume }))
}

func (rs steadyResults) keptUp() bool { return rs.perSecond() >= 0.9*float64(rs[0].rate) }

// trusted returns the results without the backends that are in doubt, and a sentence for each of those.
func (rs steadyResults) trusted(all steadyResults) (_ steadyResults, doubts []string) {
	for _, backend := range rs.byBackend() {
		name := backend[0].backend()
		if doubt := all.verdict(name).doubt(); doubt != "" {
			doubts = append(doubts, fmt.Sprintf("%s is not ranked, because it %s.", name, doubt))
			rs = slices.DeleteFunc(slices.Clone(rs), func(r steadyResult) bool { return r.backend() == name })
		}
	}
	return rs, doubts
}

// conclusion compares the backends under each load.
func (rs steadyResults) conclusion() (items []string) {
	for _, load := range rs.byLoad() {
		r := load[0]
		items = append(items, fmt.Sprintf("%d nodes, %d writes of %s per second, %s in each round: %s",
			r.nodes, r.rate, bytesize.Exact(int64(r.value)), load.volume(), strings.Join(load.compare(), " ")))
	}
	return items
}

// compare returns sentences about the backends under one load.
func (rs steadyResults) compare() (sentences []string) {
	var ranked []steadyResults
	for _, rounds := range rs.byBackend() {
		if !rounds.keptUp() {
			sentences = append(sentences, fmt.Sprintf("%s did not keep up, and reached %.0f per second.", rounds[0].backend(), rounds.perSecond()))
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
		return append(sentences, fmt.Sprintf("Fewer than %d rounds cannot tell a difference from noise.", minRounds))
	}
	return append(sentences, rank(ranked, "p99", p99Of), rank(ranked, "p50", p50Of), rank(ranked, "stall", stallOf))
}

// lower reports whether a figure of a is lower than that of b, by the Mann-Whitney U test that benchstat
// uses. If neither is lower, the rounds cannot tell.
func lower(a, b steadyResults, figure func(steadyResult) time.Duration) bool {
	if min(len(a), len(b)) < minRounds || medianOf(a, figure) >= medianOf(b, figure) {
		return false
	}
	sample := func(rs steadyResults) *benchmath.Sample {
		return benchmath.NewSample(figures(rs, func(r steadyResult) float64 { return float64(figure(r)) }), &benchmath.DefaultThresholds)
	}
	c := benchmath.AssumeNothing.Compare(sample(a), sample(b))
	return c.P < c.Alpha
}

// rank returns a sentence that compares the backend with the lowest median of a figure with the others.
func rank(backends []steadyResults, what string, figure func(steadyResult) time.Duration) string {
	backends = slices.SortedStableFunc(slices.Values(backends), func(a, b steadyResults) int {
		return cmp.Compare(medianOf(a, figure), medianOf(b, figure))
	})
	describe := func(rounds steadyResults) string {
		return fmt.Sprintf("%s (%s ms)", rounds[0].backend(), millis(medianOf(rounds, figure)))
	}
	var worse, undecided []string
	for _, rounds := range backends[1:] {
		if lower(backends[0], rounds, figure) {
			worse = append(worse, describe(rounds))
		} else {
			undecided = append(undecided, describe(rounds))
		}
	}
	subject := what + " of " + describe(backends[0])
	if len(worse) == 0 {
		return fmt.Sprintf("The rounds cannot tell the %s from that of %s.", subject, strings.Join(undecided, " or "))
	}
	sentence := fmt.Sprintf("The %s is lower than that of %s", subject, strings.Join(worse, " and "))
	if len(undecided) > 0 {
		sentence += "; the rounds cannot tell it from that of " + strings.Join(undecided, " or ")
	}
	return sentence + "."
}
