package logstoretest

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/syncprobe"
)

// Speed is a store's time for one operation, measured in turns with the other stores on
// its card.
type Speed struct {
	Operation string  `json:"operation"`
	Median    float64 `json:"median_us"`

	// Ratio is the median divided by that of the fastest ranked store, or of the fastest store
	// if none is ranked.
	Ratio float64 `json:"ratio"`

	// Unranked marks the time of a store that has faults, or that seems not to sync.
	Unranked bool `json:"unranked,omitempty"`
}

// speedCase is a case of [BenchCompare] that appears on a scorecard, with its
// description.
type speedCase struct {
	says string
	benchCase
}

func speedCases() []speedCase {
	words := map[string]string{
		"append/entries=1/size=1024":  "append an entry of 1 KiB",
		"append/entries=64/size=1024": "append 64 entries of 1 KiB",
		"read/any":                    "read any entry",
		"cut-half":                    "cut off half of the log",
		"reopen/entries=10000":        "open a log of 10,000 entries",
	}
	var all []speedCase
	for _, c := range benchCases(10_000) {
		if says := words[c.name]; says != "" {
			all = append(all, speedCase{says, c})
		}
	}
	return all
}

const (
	turnOps  = 10 // operations per store and turn
	minTurns = 3
)

// probe estimates whether the durable stores sync, one at a time, unless the checks have decided.
func (o ScorecardOptions) probe(stores []Contestant, verdicts []Verdict) {
	for i, s := range stores {
		if s.Volatile || verdicts[i].Stopped != "" || verdicts[i].Outcome != Unchecked {
			continue
		}
		var err error
		if verdicts[i].Sync, err = o.probeInChild(s); err != nil {
			o.Progress(s.Name + " may or may not sync: " + oneLine(err, o.tmp))
		}
	}
}

func (o ScorecardOptions) probeInChild(s Contestant) (*syncprobe.Result, error) {
	p, err := startCrashProcess(launchAgain(scorecardChild(s)))
	if err != nil {
		return nil, err
	}
	report, err := p.execute(crashOrder{Probe: true, Dir: o.tmp, Limit: o.Limit})
	if err != nil {
		return nil, err
	}
	_ = p.Kill() // it has done its work
	if report.Err != "" {
		return nil, errors.New(report.Err)
	}
	return &report.Sync, nil
}

// ranked reports whether the store's speed may count in its favor.
func (v Verdict) ranked() bool {
	if v.Outcome == Unchecked {
		return v.Sync != nil && v.Sync.Outcome == syncprobe.SeemsToSync
	}
	return v.Outcome == Passed
}

// rank adds each store's median for an operation to its verdict, unless it is 0.
func rank(operation string, medians []float64, verdicts []Verdict) {
	var fastest, fastestRanked float64
	for i, m := range medians {
		if m == 0 {
			continue
		}
		fastest = min(m, cmp.Or(fastest, m))
		if verdicts[i].ranked() {
			fastestRanked = min(m, cmp.Or(fastestRanked, m))
		}
	}
	for i, m := range medians {
		if v := &verdicts[i]; m > 0 {
			v.Speeds = append(v.Speeds, Speed{operation, m, m / cmp.Or(fastestRanked, fastest), !v.ranked()})
		}
	}
}

// race benchmarks the durable stores side by side. Each runs in its own child, and they
// take turns so that background load affects them equally. A store that fails an
// operation gets no result for it.
func (o ScorecardOptions) race(stores []Contestant, verdicts []Verdict) error {
	for _, c := range speedCases() {
		if o.Speed < 0 {
			break
		}
		o.Progress("speed: " + c.says)
		dir, err := os.MkdirTemp(o.tmp, "speed")
		if err != nil {
			return err
		}
		rank(c.says, o.raceOnce(c, stores, verdicts, dir), verdicts)
		o.remove(dir)
	}
	return nil
}

// raceOnce returns the median of each store in microseconds, 0 if it has none.
func (o ScorecardOptions) raceOnce(c speedCase, stores []Contestant, verdicts []Verdict, dir string) []float64 {
	racers := make([]racer, len(stores))
	for i, s := range stores {
		if !s.Volatile && verdicts[i].Stopped == "" {
			racers[i].start(s, crashOrder{Speed: c.name, Limit: o.Limit}, dir)
		}
	}
	running := true
	for turn, began := 0, time.Now(); running && (turn < minTurns || time.Since(began) < o.Speed*time.Duration(len(stores))); turn++ {
		running = false
		for i := range racers {
			racers[i].turn()
			running = running || racers[i].on != nil
		}
	}
	medians := make([]float64, len(stores))
	for i := range racers {
		medians[i] = racers[i].end()
	}
	return medians
}

// racer is a store that is measured.
type racer struct {
	on    *crashProcess // nil if it cannot go on
	order crashOrder
	took  []time.Duration
}

// start starts the child and runs an untimed turn, which includes the setup.
func (r *racer) start(s Contestant, o crashOrder, in string) {
	dir, err := os.MkdirTemp(in, "store")
	if err != nil {
		return
	}
	o.Dir = dir
	if r.on, err = startCrashProcess(launchAgain(scorecardChild(s))); err != nil {
		r.on = nil
	}
	r.order = o
	r.turn()
	r.took = nil
}

func (r *racer) turn() {
	if r.on == nil {
		return
	}
	report, err := r.on.execute(r.order)
	if err != nil {
		r.on = nil
		return
	}
	if report.Err != "" {
		r.drop()
		return
	}
	r.took = append(r.took, report.Took...)
}

func (r *racer) drop() {
	_ = r.on.Kill() // it may be stuck
	r.on = nil
}

func (r *racer) end() float64 {
	if r.on == nil || len(r.took) == 0 {
		return 0
	}
	r.drop()
	slices.Sort(r.took)
	return microseconds(r.took, 50)
}

// speedTurn is the child's part: it opens the store at the first of its turns.
func speedTurn(open logstore.Opener, o crashOrder, on **runner) (took []time.Duration, err error) {
	cases := speedCases()
	c := cases[slices.IndexFunc(cases, func(c speedCase) bool { return c.name == o.Speed })]
	if *on == nil {
		*on = &runner{open: open, dir: o.Dir}
		if err := errors.Join((*on).reopen(), c.prepare(*on)); err != nil {
			return nil, err
		}
	}
	for range turnOps {
		d, err := c.op(*on)
		if err != nil {
			return nil, err
		}
		took = append(took, d)
	}
	return took, nil
}

// Operations returns the benchmarked operations, in order.
func (c *Card) Operations() (all []string) {
	for _, s := range speedCases() {
		for _, v := range c.Stores {
			if _, ok := v.SpeedOf(s.says); ok {
				all = append(all, s.says)
				break
			}
		}
	}
	return all
}

// SpeedOf returns how long the store took for an operation, if it was measured.
func (v Verdict) SpeedOf(operation string) (Speed, bool) {
	for _, s := range v.Speeds {
		if s.Operation == operation {
			return s, true
		}
	}
	return Speed{}, false
}

// String formats the ratio and the median, in a suitable unit.
func (s Speed) String() string {
	took, unit := s.Median, "µs"
	if took >= 1000 {
		took, unit = took/1000, "ms"
	}
	if s.Unranked {
		return fmt.Sprintf("not ranked (%.3g %s)", took, unit)
	}
	return fmt.Sprintf("%.1f (%.3g %s)", s.Ratio, took, unit)
}

// speedText writes a line for each operation and a column for each store that was measured.
func (c *Card) speedText(w io.Writer) error {
	operations := c.Operations()
	if len(operations) == 0 {
		return nil
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprint(t, "\ntime relative to the fastest (median)") // Flush has the error, here and below
	for _, v := range c.Stores {
		if len(v.Speeds) > 0 {
			_, _ = fmt.Fprint(t, "\t", v.Name)
		}
	}
	_, _ = fmt.Fprintln(t)
	for _, o := range operations {
		_, _ = fmt.Fprint(t, o)
		for _, v := range c.Stores {
			if len(v.Speeds) == 0 {
				continue
			}
			cell := "–"
			if s, ok := v.SpeedOf(o); ok {
				cell = s.String()
			}
			_, _ = fmt.Fprint(t, "\t", cell)
		}
		_, _ = fmt.Fprintln(t)
	}
	return t.Flush()
}
