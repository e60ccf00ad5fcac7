package logstoretest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/forkbikash/keyval/logstore"
)

// Speed is a store's time for one operation, measured in turns with the other stores on
// its card.
type Speed struct {
	Operation string  `json:"operation"`
	Median    float64 `json:"median_us"`

	// Ratio is the median divided by that of the fastest store.
	Ratio float64 `json:"ratio"`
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
		medians := o.raceOnce(c, stores, verdicts, dir)
		quickest := 0.0
		for _, m := range medians {
			if m > 0 && (quickest == 0 || m < quickest) {
				quickest = m
			}
		}
		for i, m := range medians {
			if m > 0 {
				verdicts[i].Speeds = append(verdicts[i].Speeds, Speed{c.says, m, m / quickest})
			}
		}
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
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
