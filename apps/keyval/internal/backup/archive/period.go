package archive

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

// A period is the Unix milliseconds in [from, to]. It is empty if from is greater.
type period struct{ from, to int64 }

func earlierThan(t int64) period { return period{0, t - 1} }
func laterThan(t int64) period   { return period{t + 1, math.MaxInt64 - 1} }

func (p period) length() int64           { return max(0, p.to-p.from+1) }
func (p period) has(t int64) bool        { return p.from <= t && t <= p.to }
func (p period) overlap(q period) period { return period{max(p.from, q.from), min(p.to, q.to)} }

func (p period) String() string {
	return fmt.Sprintf("from %s to %s", formatTime(time.UnixMilli(p.from)), formatTime(time.UnixMilli(p.to)))
}

// periods is a set of times. Its elements ascend, do not touch, and are not empty.
type periods []period

func (s periods) has(t int64) bool {
	return slices.ContainsFunc(s, func(p period) bool { return p.has(t) })
}

// end returns the latest time, or 0.
func (s periods) end() int64 {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1].to
}

func (s periods) with(more ...period) (union periods) {
	all := slices.Concat(s, more)
	slices.SortFunc(all, func(a, b period) int { return cmp.Compare(a.from, b.from) })
	for _, p := range all {
		switch n := len(union); {
		case p.length() == 0:
		case n > 0 && p.from <= union.end()+1:
			union[n-1].to = max(union.end(), p.to)
		default:
			union = append(union, p)
		}
	}
	return union
}

func (s periods) without(others ...period) (rest periods) {
	cuts := periods{}.with(others...)
	for _, p := range s {
		for len(cuts) > 0 && cuts[0].to <= p.to {
			rest = append(rest, p.overlap(earlierThan(cuts[0].from)))
			p, cuts = p.overlap(laterThan(cuts[0].to)), cuts[1:]
		}
		if len(cuts) > 0 {
			p = p.overlap(earlierThan(cuts[0].from))
		}
		rest = append(rest, p)
	}
	return periods{}.with(rest...)
}

func (s periods) within(others ...period) periods { return s.without(s.without(others...)...) }
