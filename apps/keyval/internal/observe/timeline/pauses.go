package timeline

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/tick"
)

const (
	// wakeInterval is how often a node notes that it runs. Waking minPause too late is a pause.
	wakeInterval = time.Second
	minPause     = 2 * time.Second
)

// WatchPauses records pauses of the process until ctx ends. Without it, [Recorder.Sample] notices only long
// ones, and cannot tell them from its caller's waits for a disk.
func (r *Recorder) WatchPauses(ctx context.Context) {
	for watching := true; watching; watching = tick.Wait(ctx, wakeInterval) {
		r.mu.Lock()
		r.noteAwake(time.Now())
		r.mu.Unlock()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.awake = time.Time{}
}

func (r *Recorder) noteAwake(now time.Time) {
	if elapsed := now.Sub(r.awake); !r.awake.IsZero() && elapsed > wakeInterval+minPause {
		r.notePause(now, elapsed)
		r.resumed, r.paused = now, elapsed
	}
	r.awake = now
}

// pausedWithin reports whether a pause accounts for most of the last d.
func (r *Recorder) pausedWithin(d time.Duration) bool {
	if now := time.Now(); !r.awake.IsZero() {
		r.noteAwake(now) // the write may have returned before WatchPauses ran
	}
	return min(r.paused, d-time.Since(r.resumed)) > d/2
}

func (r *Recorder) notePause(now time.Time, elapsed time.Duration) {
	r.add(api.TimelineEvent{
		At: now.Add(-elapsed), Until: now.UTC(), Kind: api.KindNodePaused, Severity: warning, Node: r.node,
		Message: fmt.Sprintf("%s was paused for up to %s: it was frozen, starved of CPU or blocked on its disk", r.node, durationText(elapsed)),
	})
}

// pausesIn returns the outages in which the leader did not run and kept its term, as it does if no
// majority runs without it. The leadership lasted until end, unless that is zero.
func (l *leadership) pausesIn(pauses []api.TimelineEvent, end time.Time) (all []api.Outage) {
	for _, e := range pauses {
		o, least := api.Outage{Since: later(e.At, l.since), Until: e.Until, Leader: l.leader}, minPause
		if !end.IsZero() && end.Before(e.Until) { // an older release dates a pause up to a reading too early
			o.Until, least = end, readingInterval+slack
		}
		if e.Node == l.leader && o.Until.Sub(o.Since) >= least {
			all = append(all, o)
		}
	}
	return all
}

func pausesOf(seen []api.TimelineEvent) []api.TimelineEvent {
	return slices.DeleteFunc(slices.Clone(seen), func(e api.TimelineEvent) bool { return e.Kind != api.KindNodePaused })
}
