package bench

import (
	"errors"
	"flag"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/syncprobe"
	"github.com/forkbikash/keyval/storage/boltstore"
)

func TestEveryNodeTruncates(t *testing.T) {
	w := workload{setup{"wal", "tcp", 3, 0, 1024, local}, 500, 200 * ms}
	r, err := w.run(t.TempDir(), app.Builtin(), false)
	if err != nil {
		t.Fatal(err)
	}
	for i := range w.nodes {
		if got := len(r.truncations[i]); got < minTruncations {
			t.Errorf("node %d truncated its log %d times, want %d", i, got, minTruncations)
		}
	}
	if last := r.due(len(r.acks) - 1); r.took < last {
		t.Errorf("the writes took %v, but the last was due after %v", r.took, last)
	}
}

func TestMissingWriteIsNoticed(t *testing.T) {
	w := workload{setup{inMemory, "tcp", 1, 1, 128, local}, 1, time.Second}
	c := startWarm(t, app.Builtin(), w.setup)
	r := &recording{acks: []*ack{{revision: c.leader().Revision()}}} // that revision wrote another key
	if err := w.checkState(c, r); err == nil || !strings.Contains(err.Error(), "lacks the value") {
		t.Errorf("got %v, want an error about the missing value", err)
	}
}

func TestWritesFollowTheLeader(t *testing.T) {
	c := startWarm(t, app.Builtin(), setup{inMemory, "tcp", 3, 1, 128, local})
	c.leader().HandOver()
	if _, err := c.proposeWithRetry(command.Write(command.Put(key(0), nil))); err != nil {
		t.Error(err)
	}
}

// altered is a store with another DeleteRange, and a hook in Close.
type altered struct {
	logstore.Store
	deleteRange func(s logstore.Store, low, high uint64) error
	beforeClose func(s logstore.Store) error
	losesKeys   bool // once its log is truncated
}

func (a altered) Get(key []byte) ([]byte, error) {
	if first, _ := a.FirstIndex(); a.losesKeys && first > 1 {
		return nil, errors.New("not found")
	}
	return a.Store.Get(key)
}

func (a altered) DeleteRange(low, high uint64) error { return a.deleteRange(a.Store, low, high) }

func (a altered) Close() (err error) {
	if a.beforeClose != nil {
		err = a.beforeClose(a.Store)
	}
	return errors.Join(err, a.Store.Close())
}

func (a altered) open(dir string, o logstore.Options) (_ logstore.Store, err error) {
	a.Store, err = boltstore.Open(dir, o)
	return a, err
}

// badTruncations are stores that work until they are truncated, each with a part of its error.
var badTruncations = map[string]struct {
	want  string
	store altered
}{
	"fails":   {errBroken.Error(), altered{deleteRange: func(logstore.Store, uint64, uint64) error { return errBroken }}},
	"panics":  {"panic: broken", altered{deleteRange: func(logstore.Store, uint64, uint64) error { panic("broken") }}},
	"ignores": {"the log begins at", altered{deleteRange: func(logstore.Store, uint64, uint64) error { return nil }}},
	"overshoots": {"the log begins at", altered{deleteRange: func(s logstore.Store, low, high uint64) error {
		return s.DeleteRange(low, high+1)
	}}},
	"leaves-hole": {raft.ErrLogNotFound.Error(), altered{deleteRange: func(s logstore.Store, low, high uint64) error {
		// The hole is made last, so that no later truncation can end at it.
		if last, _ := s.LastIndex(); high == last {
			return errors.Join(s.DeleteRange(low, high), s.DeleteRange(low-2, low-2))
		}
		return s.DeleteRange(low, high)
	}}},
	"keeps-tail": {"the log ends at", altered{deleteRange: func(s logstore.Store, low, high uint64) error {
		last, _ := s.LastIndex()
		return s.DeleteRange(low, min(high, last-1))
	}}},
	"loses-term": {"current term", altered{deleteRange: logstore.Store.DeleteRange, losesKeys: true}},
	"loses-at-restart": {"after a restart", altered{deleteRange: logstore.Store.DeleteRange, beforeClose: func(s logstore.Store) error {
		if first, _ := s.FirstIndex(); first > 1 {
			return s.DeleteRange(first, first)
		}
		return nil
	}}},
}

func TestBadTruncationFailsTheWorkload(t *testing.T) {
	for name, c := range badTruncations {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			plugs := withDefaults(app.Plugs{LogStores: map[string]logstore.Opener{name: c.store.open}})
			_, err := workload{setup{name, "tcp", 1, 0, 128, local}, 1000, 50 * ms}.run(t.TempDir(), plugs, false)
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want an error with %q", err, c.want)
			}
		})
	}
}

func TestFigures(t *testing.T) {
	r := recording{workload: workload{setup{nodes: 3, value: 10}, 1000, time.Second}, took: time.Second, diskBytes: 6000}
	at := r.began.Add
	r.truncations = [][]truncation{{{at(500 * ms), at(510 * ms), at(550 * ms)}}}
	for n := range 1000 {
		r.acks = append(r.acks, &ack{latency: ms})
		if 490 <= n && n < 550 { // these wait until the truncation ends
			r.acks[n].latency = 550*ms - r.due(n)
		}
	}
	want := steadyFigures{p50: ms, p99: 50 * ms, quietP99: ms, stall: 60 * ms, perSecond: 1000, disk: 2, volume: 10_000, truncations: 1}
	if got := r.figures(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if s := r.series(""); s.Slowest[490_000/s.Step] != 60_000 || s.Truncations[0] != 510_000 {
		t.Errorf("got %+v, want the stall at 490 ms and the truncation at 510 ms", s)
	}
}

func TestConclusion(t *testing.T) {
	probed := func(o syncprobe.Outcome) verdict { return verdict{probe: syncprobe.Result{Outcome: o}} }
	syncs := probed(syncprobe.SeemsToSync)
	rounds := func(store string, v verdict, perSecond float64, p99s ...time.Duration) (rs steadyResults) {
		for _, p99 := range p99s {
			rs = append(rs, steadyResult{
				workload: workload{setup{store, "tcp", 3, 0, 128, local}, 1000, time.Second}, verdict: v,
				p99: p99 * ms, perSecond: perSecond,
			})
		}
		return rs
	}
	for name, c := range map[string]struct {
		mine steadyResults
		want string
	}{
		"faster":       {rounds("mine", syncs, 1000, 1, 2, 2, 2, 3), "The p99 of mine (2.00 ms) is lower than that of wal (12.0 ms)."},
		"slower":       {rounds("mine", syncs, 1000, 20, 25, 30, 35, 40), "The p99 of wal (12.0 ms) is lower than that of mine (30.0 ms)."},
		"overlapping":  {rounds("mine", syncs, 1000, 1, 2, 13, 14, 15), "cannot tell the p99 of wal (12.0 ms) from that of mine (13.0 ms)."},
		"one outlier":  {rounds("mine", syncs, 1000, append(slices.Repeat([]time.Duration{30}, 29), 1)...), "The p99 of wal (12.0 ms) is lower"},
		"four rounds":  {rounds("mine", syncs, 1000, 1, 1, 1, 1), "Fewer than 5 rounds cannot tell"},
		"overloaded":   {rounds("mine", syncs, 500, 1, 1, 1, 1, 1), "mine did not keep up"},
		"no sync":      {rounds("mine", probed(syncprobe.SeemsNotToSync), 1000, 1, 1, 1, 1, 1), "mine is not ranked, because it seems not to sync"},
		"unknown sync": {rounds("mine", probed(syncprobe.CannotTell), 1000, 1, 1, 1, 1, 1), "mine is not ranked, because it may or may not sync"},
		"volatile":     {rounds("mine", verdict{volatile: true}, 1000, 1, 1, 1, 1, 1), "mine is not ranked, because it loses its log"},
		"failed once":  {append(rounds("mine", verdict{err: errBroken}, 0, 0), rounds("mine", syncs, 1000, 1, 1, 1, 1, 1)...), "mine is not ranked, because it failed"},
	} {
		got := strings.Join(strings.Fields(steadyReport(append(rounds("wal", syncs, 1000, 10, 11, 12, 13, 14), c.mine...))), " ")
		wins := strings.Contains(got, "p99 of mine") || strings.Contains(got, "Take mine")
		if !strings.Contains(got, c.want) || wins != (name == "faster") {
			t.Errorf("%s: got %s\nwant only %q", name, got, c.want)
		}
	}
}

func TestRecommendation(t *testing.T) {
	// Each figure varies by 4 % between the rounds.
	rounds := func(store string, nodes int, p50, stall time.Duration) (rs steadyResults) {
		for i := range time.Duration(minRounds) {
			vary := func(d time.Duration) time.Duration { return d * ms * (98 + i) / 100 }
			rs = append(rs, steadyResult{
				workload: workload{setup{store, "tcp", nodes, 0, 128, local}, 1000, time.Second},
				p50:      vary(p50), p99: vary(stall), stall: vary(stall), perSecond: 1000,
			})
		}
		return rs
	}
	wal := append(rounds("wal", 3, 2, 50), rounds("wal", 5, 3, 50)...)
	for want, all := range map[string]steadyResults{
		"Take wal on this machine. Against bolt, wal wins 1 and loses 0 of 3 comparisons. With 3 nodes, its p50 is 50 % lower. " +
			"Five nodes take 1.5 times as long as three": append(rounds("bolt", 3, 4, 50), wal...),
		"Take wal on this machine. Against stalling, wal wins 2 and loses 1 of 3 comparisons. Five": append(rounds("stalling", 3, 1, 3000), wal...),
		"This run cannot tell whether to take twin or wal.":                                         append(rounds("twin", 3, 2, 50), wal...),
		"There is no store to compare wal with. This run cannot tell what five nodes cost":          append(rounds("wal", 3, 2, 50), rounds("wal", 5, 2, 50)...),
		"No store can be recommended.":                                                              nil,
	} {
		if got := strings.Join(all.recommendation(), " "); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestSteadyFlags(t *testing.T) {
	for args, want := range map[string]string{ // the last measurement, or "" for an error
		"":                                     "store=wal/nodes=3/value=64KiB/rate=200/round=1 2.56s",
		"-steady.value=0":                      "0B/rate=1000/round=1 2s",
		"-steady.value=128,512KiB":             "512KiB/rate=10/round=1 10s",
		"-steady.rate=50 -steady.duration=90s": "128B/rate=50/round=1 1m30s",
		"-steady.value=-1":                     "",
		"-steady.value=1GiB":                   "",
		"-steady.value=":                       "",
		"-steady.rate=0":                       "",
		"-steady.duration=5":                   "",
	} {
		flags, got := flag.NewFlagSet("", flag.ContinueOnError), ""
		flags.SetOutput(io.Discard)
		if o := defineSteadyFlags(flags); flags.Parse(strings.Fields(args)) == nil {
			all := o.matrix(withDefaults(app.Plugs{}), 1)
			last := all[len(all)-1]
			got = strings.TrimPrefix(last.name(false), "store=wal/nodes=5/value=") + " " + last.duration.String()
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", args, got, want)
		}
	}
}
