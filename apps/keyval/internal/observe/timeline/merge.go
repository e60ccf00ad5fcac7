package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/observe/oldtext"
	"github.com/forkbikash/keyval/client/api"
)

// sameIncident is how far apart the observations of two members may be to count as one event.
const sameIncident = time.Minute

func emptyTimeline(q api.TimelineQuery) api.Timeline {
	return api.Timeline{
		Since: q.Since.UTC(), Until: q.Until.UTC(), StepSeconds: stepOf(q),
		Outages: []api.Outage{}, Events: []api.TimelineEvent{}, Points: []api.Point{}, Members: []api.MemberTimeline{},
	}
}

// overlaps reports whether something that began at the given time, and may last until another,
// touches the period of q.
func overlaps(at, until time.Time, q api.TimelineQuery) bool {
	return !at.After(q.Until) && !later(at, until).Before(q.Since)
}

// Missing returns the part of a member that did not answer, for [Merge].
func Missing(id, why string) api.Timeline {
	return api.Timeline{Members: []api.MemberTimeline{{ID: id, Error: why, Points: []api.Point{}}}}
}

// Merge combines the results of [Recorder.Local] on each member. It modifies them.
func Merge(q api.TimelineQuery, parts []api.Timeline) api.Timeline {
	t := emptyTimeline(q)
	var seen []api.TimelineEvent
	for _, part := range parts {
		t.Members = append(t.Members, part.Members...)
		seen = append(seen, part.Events...)
	}
	for i, e := range seen {
		if e.Kind != api.KindMemberChanged || e.Subject != "" {
			continue
		}
		if drained, changed := oldtext.Drained(e); changed {
			markDrained(&seen[i], drained)
		}
	}
	byTime := func(a, b api.TimelineEvent) int { return a.At.Compare(b.At) }
	slices.SortStableFunc(seen, byTime)
	seen = excuseElectors(seen)
	dateCrashes(seen)
	excuseStops(seen)
	orderElections(seen)
	seen = append(seen, impliedReturns(seen)...)
	slices.SortStableFunc(seen, byTime)
	gaps := outages(seen, t.Members)
	for _, o := range gaps {
		if overlaps(o.Since, cmp.Or(o.Until, q.Until), q) {
			t.Outages = append(t.Outages, o)
		}
	}
	once := distinct(seen)
	markLateElections(once)
	for _, e := range once {
		if overlaps(e.At, e.Until, q) {
			t.Events = append(t.Events, e)
		}
	}
	mergePoints(&t)
	markIncomplete(&t, seen, gaps)
	return t
}

// excuseElectors drops a leader's reports that members were silent, if they replaced it just then. It was
// the leader that was frozen or cut off, and as a follower it would not notice their return.
func excuseElectors(seen []api.TimelineEvent) []api.TimelineEvent {
	return slices.DeleteFunc(slices.Clone(seen), func(silent api.TimelineEvent) bool {
		if silent.Kind != api.KindMemberSilent {
			return false
		}
		lost := false
		for _, e := range between(seen, silent.At.Add(-slack), silent.At.Add(slack)) {
			switch aboutWitness := slices.Contains(silent.SeenBy, e.Node); {
			case !slices.Contains(e.SeenBy, silent.Node):
			case e.Kind == api.KindLeaderLost:
				lost = aboutWitness
			case e.Kind == api.KindLeaderElected && lost && !aboutWitness:
				return true
			}
		}
		return false
	})
}

// dateCrashes moves each crash to when the others missed the member. The member itself knows only
// its last sample, which may be seconds older.
func dateCrashes(seen []api.TimelineEvent) {
	for i, crash := range seen {
		if crash.Kind != api.KindNodeCrashed {
			continue
		}
		for _, e := range seen[i+1:] {
			if e.At.Sub(crash.At) > pauseGap || e.Node == crash.Node && e.Kind == api.KindNodeStarted {
				break
			}
			if e.Node == crash.Node && (e.Kind == api.KindMemberSilent || e.Kind == api.KindLeaderLost && e.Until.IsZero()) {
				seen[i].At = e.At
				break
			}
		}
	}
}

// excuseStops turns the silence of a member that was stopped on request into a note. The member
// records the stop last of all, so the others may miss it earlier; the stop then moves to that time.
func excuseStops(seen []api.TimelineEvent) {
	for i, stop := range seen {
		if stop.Kind != api.KindNodeStopped || stop.Severity != note {
			continue
		}
		missed := stop.At
		for j := i - 1; j >= 0 && stop.At.Sub(seen[j].At) <= slack; j-- {
			if e := &seen[j]; e.Node == stop.Node && e.Kind == api.KindMemberSilent {
				e.Severity, missed = note, e.At.Add(-time.Nanosecond)
			}
		}
		seen[i].At = missed
		for j := i + 1; j < len(seen) && (seen[j].Node != stop.Node || seen[j].Kind != api.KindNodeStarted); j++ {
			if e := &seen[j]; e.Node == stop.Node && e.Kind == api.KindMemberSilent {
				e.Severity = note
			}
		}
	}
}

// orderElections moves a member's joining or return before its election. The member was there before
// it was elected, but the log and the other members record that only once it leads.
func orderElections(seen []api.TimelineEvent) {
	for i, won := range seen {
		if won.Kind != api.KindLeaderElected {
			continue
		}
		for j := i + 1; j < len(seen) && seen[j].At.Sub(won.At) <= slack; j++ {
			e := &seen[j]
			if e.Node != won.Node || e.At.Before(won.At) {
				continue
			}
			if e.Kind == api.KindMemberSilent || e.Kind == api.KindLeaderLost {
				break
			}
			if e.Kind == api.KindMemberJoined || e.Kind == api.KindMemberBack {
				e.At = won.At.Add(-time.Nanosecond)
			}
		}
	}
}

// impliedReturns returns the returns that no member recorded, because those who missed the member have
// restarted or stopped leading. A new leader soon notices who is away. If it misses a member only
// later, that member was back by the election.
func impliedReturns(seen []api.TimelineEvent) (returns []api.TimelineEvent) {
	var won api.TimelineEvent // the latest election
	missed := map[string]time.Time{}
	for _, e := range seen {
		if endsAbsence(e) {
			delete(missed, e.Node)
		}
		switch e.Kind {
		case api.KindMemberSilent:
			since, away := missed[e.Node]
			if away && since.Before(won.At) && slices.Contains(e.SeenBy, won.Node) && e.At.Sub(won.At) > requestTimeout+slack {
				back := api.TimelineEvent{ID: e.ID + "/back", At: won.At, Kind: api.KindMemberBack, Severity: note, Node: e.Node, SeenBy: e.SeenBy}
				describe(&back)
				returns = append(returns, back)
			}
			missed[e.Node] = e.At
		case api.KindLeaderElected:
			if e.Term > won.Term {
				won = e
			}
		case api.KindNodeStarted:
			if e.Node == won.Node {
				won.Node = "" // it reports all silences anew
			}
		}
	}
	return returns
}

// distinct returns sorted events once each, with the earliest time at which a member saw them.
func distinct(seen []api.TimelineEvent) (once []api.TimelineEvent) {
	type subject struct {
		node string
		term uint64
	}
	byID, latest := map[string]int{}, map[subject]int{} // indexes in once
	for _, e := range seen {
		i, known := byID[e.ID]
		about := subject{e.Node, e.Term}
		switch e.Kind {
		case api.KindLeaderLost, api.KindMemberSilent, api.KindMemberBack:
			if e.Reason == reasonReplaced {
				continue // the next election says it all
			}
			i, known = latest[about]
			known = known && once[i].Kind == e.Kind && e.At.Sub(once[i].At) < sameIncident &&
				once[i].Until.IsZero() == e.Until.IsZero() && !slices.Equal(once[i].SeenBy, e.SeenBy)
			if !known {
				latest[about] = len(once)
			}
		default:
			if endsAbsence(e) {
				delete(latest, subject{node: e.Node})
			}
		}
		if !known {
			byID[e.ID], once = len(once), append(once, e)
			continue
		}
		once[i].SeenBy = slices.Compact(slices.Sorted(slices.Values(slices.Concat(once[i].SeenBy, e.SeenBy))))
		if e.Reason == reasonRemoved { // a member that lags does not know it
			once[i].Reason, once[i].Severity = e.Reason, e.Severity
		}
		once[i].Until = later(once[i].Until, e.Until)
		describe(&once[i])
	}
	return once
}

// markLateElections rewords the elections that are known only from members that knew no earlier leader.
// They may have joined long afterwards.
func markLateElections(once []api.TimelineEvent) {
	knewLeader := map[string]bool{}
	for i, e := range once {
		if e.Kind != api.KindLeaderElected {
			continue
		}
		if !slices.ContainsFunc(e.SeenBy, func(id string) bool { return id == e.Node || knewLeader[id] }) {
			once[i].Message = fmt.Sprintf("%s became the leader in term %d, at this time or earlier", e.Node, e.Term)
		}
		for _, id := range e.SeenBy {
			knewLeader[id] = true
		}
	}
}

// reasons explains the problem codes of lost writes.
var reasons = map[string]string{
	api.CodeNoLeader:             "there was no leader",
	api.CodeNotLeader:            "the leader had changed",
	api.CodeLeaderUnreachable:    "it could not reach the leader",
	api.CodeLeaderAddressUnknown: "it did not know the leader's address yet",
	api.CodeBadGateway:           "the server at the leader's address is not keyval",
	api.CodeBusy:                 "the leader was overloaded",
	api.CodeTooManyRequests:      "clients exceeded the rate limit",
	api.CodeQuotaExceeded:        "the quota was exceeded",
	api.CodePrefixQuotaExceeded:  "a prefix was full",
	api.CodeShuttingDown:         "a node was stopping",
	api.CodeNotCaughtUp:          "it had not caught up since its start",
	api.CodeTooStale:             "it was far behind the leader, or had none",
	api.CodeOutcomeUnknown:       "the leader failed or took too long, so the outcome is unknown",
	api.CodeInternal:             "an internal error; its log has the details",
}

// describe sets the message of an event whose text follows from its other fields.
func describe(e *api.TimelineEvent) {
	switch why := cmp.Or(reasons[e.Reason], e.Reason); e.Kind {
	case api.KindLeaderLost:
		e.Message = list(e.SeenBy) + " lost contact with the leader " + e.Node
		if slices.Contains(e.SeenBy, e.Node) {
			e.Message = e.Node + " lost its quorum and stepped down"
		}
		if e.Reason == reasonRemoved {
			e.Message = e.Node + " stopped leading, because it was removed"
		}
		if !e.Until.IsZero() {
			e.Message += " for " + durationText(e.Until.Sub(e.At))
		}
	case api.KindMemberSilent:
		e.Message = e.Node + " became unreachable from " + list(e.SeenBy)
	case api.KindMemberBack:
		e.Message = e.Node + " is reachable again from " + list(e.SeenBy)
	case api.KindNodeCrashed:
		e.Message = e.Node + " crashed or was killed, or its machine or disk failed"
	case api.KindWritesRefused:
		e.Message = fmt.Sprintf("%s rejected %s: %s", e.Node, attempts(e.Count), why)
	case api.KindWritesFailed:
		e.Message = fmt.Sprintf("%s failed on %s: %s", attempts(e.Count), e.Node, why)
	case api.KindSyncSlow:
		took := durationText(e.Until.Sub(e.At))
		e.Message = fmt.Sprintf("%s had %s to its log within %s that each took a second or more", e.Node, writes(e.Count), took)
		if e.Count == 1 {
			e.Message = fmt.Sprintf("%s took %s for a write to its log", e.Node, took)
		}
	}
}

func writes(n uint64) string {
	if n == 1 {
		return "1 write"
	}
	return fmt.Sprintf("%d writes", n)
}

// attempts counts requests to write. A node cannot tell a client's retries from new writes.
func attempts(n uint64) string {
	if n == 1 {
		return "1 write attempt"
	}
	return fmt.Sprintf("%d write attempts", n)
}

// durationText rounds d to what matters at its length. The web page writes durations the same way.
func durationText(d time.Duration) string {
	if short := d.Round(10 * time.Millisecond); short > 0 && short < 100*time.Millisecond {
		return fmt.Sprintf("%.2f s", short.Seconds())
	}
	if tenths := d.Round(100 * time.Millisecond); tenths < 10*time.Second {
		return fmt.Sprintf("%.1f s", tenths.Seconds())
	}
	n, large, small := int64(d.Round(time.Second)/time.Second), "min", "s"
	if n >= 3600 {
		n, large, small = (n+30)/60, "h", "min"
	}
	switch {
	case n < 60:
		return fmt.Sprintf("%d %s", n, small)
	case n%60 == 0:
		return fmt.Sprintf("%d %s", n/60, large)
	}
	return fmt.Sprintf("%d %s %d %s", n/60, large, n%60, small)
}

// mergePoints derives the cluster's points and their total from the members' points.
func mergePoints(t *api.Timeline) {
	byStart := pointSet{}
	for _, m := range t.Members {
		for i, p := range m.Points {
			sum := byStart.at(p.At.Unix())
			combine(sum, p)
			sum.Seconds = max(sum.Seconds, p.Seconds)
			m.Points[i].Latencies = nil
		}
	}
	if t.Points = byStart.sorted(); len(t.Points) == 0 {
		return
	}
	whole := pointSet{}
	total := whole.at(t.Points[0].At.Unix())
	for i, p := range t.Points {
		combine(total, p)
		total.Seconds += p.Seconds
		t.Points[i].Latencies = nil
	}
	t.Total = &whole.sorted()[0]
	t.Total.Latencies = nil
}

// markIncomplete marks the cluster's points that lack the counts of a member that led, because it has
// no point there or crashed before it saved them. Only the leader counts writes.
func markIncomplete(t *api.Timeline, seen []api.TimelineEvent, gaps []api.Outage) {
	type recorded struct {
		member string
		step   int64
	}
	has, measured := map[recorded]bool{}, map[int64]bool{}
	for _, m := range t.Members {
		for _, p := range m.Points {
			has[recorded{m.ID, p.At.Unix()}], measured[p.At.Unix()] = true, true
		}
	}
	step, terms := time.Duration(t.StepSeconds)*time.Second, leaderships(seen)
	for i, l := range terms {
		until := t.Until
		if i+1 < len(terms) {
			until = terms[i+1].since
		}
		crashed := slices.ContainsFunc(between(seen, l.since, later(l.since, until)), func(e api.TimelineEvent) bool {
			return e.Kind == api.KindNodeCrashed && e.Node == l.leader
		})
		endsTerm := func(o api.Outage) bool { return o.Until.IsZero() || o.Until.Equal(until) } // unlike a pause
		if j := slices.IndexFunc(gaps, endsTerm); j >= 0 {
			until = earlier(until, gaps[j].Since)
		}
		// The end of a step may count in the next one, so that a member that has just started has no
		// point for it. The next point then stands for both.
		covered := until
		if last := until.Unix() / t.StepSeconds * t.StepSeconds; !measured[last] && until.After(t.Since) {
			covered = time.Unix(last, 0).Add(2 * step)
		}
		for j := range t.Points {
			p := &t.Points[j]
			end := p.At.Add(step)
			if p.At.Before(covered) && end.After(l.since) && (crashed && until.Sub(end) < readingInterval || !has[recorded{l.leader, p.At.Unix()}]) {
				p.Incomplete, t.Total.Incomplete = true, true
			}
		}
	}
}
