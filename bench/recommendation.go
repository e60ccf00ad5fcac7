package bench

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

var comparedFigures = []func(steadyResult) time.Duration{p50Of, p99Of, stallOf}

// recommendation says which backend to take, by how much it wins, and what five nodes cost.
func (rs steadyResults) recommendation() []string {
	if len(rs) == 0 {
		return []string{"No store can be recommended."}
	}
	backends := rs.byBackend()
	slices.SortStableFunc(backends, func(a, b steadyResults) int {
		return cmp.Or(cmp.Compare(a.overloads(), b.overloads()), cmp.Compare(a.score(), b.score()))
	})
	best := backends[0]
	choices := []string{best[0].backend()}
	var margins []string
	for _, rival := range backends[1:] {
		wins, all := best.wins(rival)
		losses, _ := rival.wins(best)
		if wins <= losses {
			choices = append(choices, rival[0].backend())
		}
		margin := fmt.Sprintf("Against %s, %s wins %d and loses %d of %d comparisons.", rival[0].backend(), choices[0], wins, losses, all)
		if a, b := best.byLoad()[0], rival.byLoad()[0]; a[0].load() == b[0].load() && lower(a, b, p50Of) {
			margin += fmt.Sprintf(" With %d nodes, its p50 is %.0f %% lower.", a[0].nodes, 100-100*ratio(a, b))
		}
		margins = append(margins, margin)
	}
	advice := "Take " + choices[0] + " on this machine."
	switch {
	case len(backends) == 1:
		advice = "There is no store to compare " + choices[0] + " with."
	case len(choices) > 1:
		advice = "This run cannot tell whether to take " + strings.Join(choices, " or ") + ". Repeat it on an idle machine, with more rounds."
	}
	return slices.Concat([]string{advice}, margins, best.costOfFive())
}

// overloads returns the number of loads that a backend did not keep up with.
func (rs steadyResults) overloads() int {
	return len(slices.DeleteFunc(rs.byLoad(), steadyResults.keptUp))
}

// score is the logarithm of the geometric mean of a backend's figures. A store that is a little faster
// at the median thus loses to one without its long stalls.
func (rs steadyResults) score() float64 {
	sum, loads := 0.0, rs.byLoad()
	for _, load := range loads {
		for _, figure := range comparedFigures {
			sum += math.Log1p(float64(medianOf(load, figure)))
		}
	}
	return sum / float64(len(loads)*len(comparedFigures))
}

// wins returns how many figures of a backend are lower than a rival's, and how many were compared.
func (rs steadyResults) wins(rival steadyResults) (wins, all int) {
	for _, load := range slices.Concat(rs, rival).byLoad() {
		pair := load.byBackend()
		if len(pair) < 2 {
			continue
		}
		for _, figure := range comparedFigures {
			if all++; lower(pair[0], pair[1], figure) {
				wins++
			}
		}
	}
	return wins, all
}

func ratio(a, b steadyResults) float64 {
	return float64(medianOf(a, p50Of)) / float64(medianOf(b, p50Of))
}

// costOfFive compares a backend's first load that ran on both three and five nodes, if there is one.
func (rs steadyResults) costOfFive() []string {
	for _, value := range groupBy(rs, func(r steadyResult) int { return r.value }) {
		sizes := value.byLoad()
		if len(sizes) < 2 {
			continue
		}
		three, five := sizes[0], sizes[1]
		both := fmt.Sprintf("%s ms against %s", millis(medianOf(five, p50Of)), millis(medianOf(three, p50Of)))
		if !lower(three, five, p50Of) {
			return []string{fmt.Sprintf("This run cannot tell what five nodes cost: the p50 of %s is %s with three.", rs[0].backend(), both)}
		}
		return []string{fmt.Sprintf("Five nodes take %.1f times as long as three: the p50 of %s is %s. On separate machines they cost less.",
			ratio(five, three), rs[0].backend(), both)}
	}
	return nil
}
