package timeline

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// slack allows for clocks that differ, and for members that notice a change a little later.
const slack = time.Second

// requestTimeout is how long a write that was sent to a frozen leader takes to fail.
const requestTimeout = 10 * time.Second

// explainsOutages reports whether outages are derived from e.
func explainsOutages(e api.TimelineEvent) bool {
	return e.Kind == api.KindLeaderLost || telling[e.Kind] > 0 || endsAbsence(e) || isRecovery(e)
}

// isRecovery reports whether e is from [RecordRecovery], after which the other members are gone.
func isRecovery(e api.TimelineEvent) bool { return e.Kind == api.KindRestore && e.Node != "" }

// leadership is one leader's term.
type leadership struct {
	leader string
	since  time.Time
	seenBy []string            // who recorded since
	dated  bool                // since is at most the time that the leader itself recorded
	losses []api.TimelineEvent // by each member that lost the leader for good
	size   int                 // the number of members when it ended
}

// leaderships returns the terms that had a leader, in order.
func leaderships(seen []api.TimelineEvent) (all []*leadership) {
	byTerm := map[uint64]*leadership{}
	for _, e := range seen {
		if e.Kind == api.KindLeaderElected && byTerm[e.Term] == nil {
			byTerm[e.Term] = &leadership{leader: e.Node, since: e.At, seenBy: e.SeenBy}
		}
	}
	for _, e := range seen {
		switch l := byTerm[e.Term]; {
		case l == nil:
		case e.Kind == api.KindLeaderLost && e.Until.IsZero():
			l.losses = append(l.losses, e)
		case e.Kind == api.KindLeaderElected && slices.Contains(e.SeenBy, l.leader):
			l.dated = true
		}
	}
	for _, term := range slices.Sorted(maps.Keys(byTerm)) {
		all = append(all, byTerm[term])
	}
	return all
}

// countMembers sets the size of each term, by undoing the later changes of the current members.
func countMembers(terms []*leadership, seen []api.TimelineEvent, current []api.MemberTimeline) {
	ids := map[string]bool{}
	for _, m := range current {
		ids[m.ID] = true
	}
	var until time.Time
	for _, l := range slices.Backward(terms) {
		l.size = len(ids)
		for _, e := range slices.Backward(between(seen, l.since, until)) {
			switch e.Kind {
			case api.KindMemberJoined:
				delete(ids, e.Node)
			case api.KindMemberRemoved:
				ids[e.Node] = true
			}
		}
		until = l.since
	}
}

// end returns when the leadership was last confirmed, or zero if that is unknown, and whether it
// was handed over. During has the events until the next election.
func (l *leadership) end(during []api.TimelineEvent) (at time.Time, orderly bool) {
	for _, e := range l.losses { // oldest first: a member that was cut off lost it early
		if at, orderly = e.At, e.Reason == reasonReplaced; slices.Contains(e.SeenBy, l.leader) {
			return at, orderly // the leader knows best
		}
	}
	// An early election needs only a majority. To a member that had no doubts yet, it looks like a transfer.
	orderly = orderly && !slices.ContainsFunc(l.losses, func(e api.TimelineEvent) bool {
		return e.Reason != reasonReplaced && at.Sub(e.At) < slack
	})
	down := map[string]time.Time{}
	for _, e := range during {
		switch e.Kind {
		case api.KindNodeStopped, api.KindNodeCrashed:
			if e.Node == l.leader {
				return later(at, e.At), orderly
			}
			if down[e.Node] = e.At; at.IsZero() && 2*len(down) > l.size {
				at = e.At
			}
		case api.KindNodeStarted:
			delete(down, e.Node)
		}
	}
	return at, orderly
}

// lostShortlyBefore returns when the member that dated the next leadership lost this one, or zero unless
// that was just before. An early election may take less time than clocks differ.
func (l *leadership) lostShortlyBefore(next *leadership) time.Time {
	for _, e := range l.losses {
		if slices.Equal(e.SeenBy, next.seenBy) && next.since.Sub(e.At) < slack {
			return e.At
		}
	}
	return time.Time{}
}

// endBeforeRecovery returns when a follower that was then recovered went down, if it had the leader
// until then, or else zero. The others may have continued, but their records are gone.
func (l *leadership) endBeforeRecovery(during []api.TimelineEvent) (at time.Time) {
	i := slices.IndexFunc(during, isRecovery)
	if i < 0 || len(l.losses) > 0 || during[i].Node == l.leader {
		return time.Time{}
	}
	var missed bool // whether the current run found the leader silent
	for _, e := range slices.Backward(during[:i]) {
		switch e.Kind {
		case api.KindNodeStopped, api.KindNodeCrashed:
			at, missed = e.At, false
		case api.KindMemberSilent:
			missed = missed || e.Node == l.leader
		case api.KindNodeStarted:
			if !missed && at.Sub(e.At) > requestTimeout+slack { // long enough to notice
				return at
			}
		}
	}
	return at
}

// steppedDown reports whether the leader itself recorded the end of its leadership.
func (l *leadership) steppedDown() bool {
	return slices.ContainsFunc(l.losses, func(e api.TimelineEvent) bool { return slices.Contains(e.SeenBy, l.leader) })
}

// wasRemoved reports whether the leadership ended because the leader was removed from the cluster.
func (l *leadership) wasRemoved() bool {
	return slices.ContainsFunc(l.losses, func(e api.TimelineEvent) bool { return e.Reason == reasonRemoved })
}

// mayBeOlder reports whether the only records of the election may be late, because the leader or its
// witness was away.
func (l *leadership) mayBeOlder(away []string) bool {
	return !l.dated && slices.ContainsFunc(away, func(id string) bool { return id == l.leader || slices.Contains(l.seenBy, id) })
}

// between returns the sorted events from one time up to another. A zero time is no limit.
func between(seen []api.TimelineEvent, from, to time.Time) []api.TimelineEvent {
	index := func(t time.Time) int {
		i, _ := slices.BinarySearchFunc(seen, t, func(e api.TimelineEvent, t time.Time) int { return e.At.Compare(t) })
		return i
	}
	if !to.IsZero() {
		seen = seen[:index(to)]
	}
	return seen[index(from):]
}

// gapBefore returns the time between this leadership and the next, which is nil if there is none yet. Its
// Since is zero if that is no outage. The caveat says why it may have been shorter.
func (l *leadership) gapBefore(next *leadership, seen []api.TimelineEvent) (o api.Outage, orderly bool, caveat string) {
	if next != nil {
		o.Until, o.Leader = next.since, next.leader
	}
	during := between(seen, l.since, o.Until)
	if o.Since = l.endBeforeRecovery(during); o.Since.IsZero() {
		o.Since, orderly = l.end(during)
	} else if next != nil {
		caveat = " The records of " + l.leader + " are missing, so it may have led for longer."
	}
	if next != nil && !o.Since.Before(o.Until) {
		o.Since = l.lostShortlyBefore(next)
	}
	if gap := o.Until.Sub(o.Since); next != nil && (gap <= 0 || orderly && gap < slack) {
		o.Since = time.Time{}
	}
	return o, orderly, caveat
}

// An explanation has the parts of an outage's message.
type explanation struct {
	why                []string
	caveat             string
	resumed, recovered bool // how it ended, if not by an election
}

// outages returns the gaps between leaderships and the pauses of leaders, from the sorted events of all members.
func outages(seen []api.TimelineEvent, members []api.MemberTimeline) (all []api.Outage) {
	led := slices.ContainsFunc(members, func(m api.MemberTimeline) bool { return m.Leader != "" })
	terms, pauses := leaderships(seen), pausesOf(seen)
	absent := absences{pending: seen, by: map[string]api.TimelineEvent{}}
	countMembers(terms, seen, members)
	var explained []explanation
	for i, l := range terms {
		var next *leadership
		if i+1 < len(terms) {
			next = terms[i+1]
		}
		o, orderly, caveat := l.gapBefore(next, seen)
		if next == nil && led {
			o = api.Outage{}
		}
		var why []string
		for _, pause := range l.pausesIn(pauses, cmp.Or(o.Since, o.Until)) {
			away := absent.during(pause, l.leader)
			away[l.leader] = api.TimelineEvent{Kind: api.KindNodePaused}
			pause.Nodes, why = blame(l, pause.Since, away)
			all, explained = append(all, pause), append(explained, explanation{why: why, resumed: true})
		}
		if o.Since.IsZero() {
			continue
		}
		if away := absent.during(o, l.leader); orderly && len(away) == 0 && l.steppedDown() {
			o.Nodes, why = []string{l.leader}, []string{"the leader " + l.leader + " handed over, and the election was slow"}
		} else {
			o.Nodes, why = blame(l, o.Since, away)
		}
		if next != nil && next.mayBeOlder(o.Nodes) {
			caveat = " The records of " + o.Leader + " are missing, so it may have been elected earlier."
		}
		o.AtMost = caveat != ""
		recovered := slices.ContainsFunc(between(seen, o.Since, o.Until), isRecovery)
		all, explained = append(all, o), append(explained, explanation{why: why, caveat: caveat, recovered: recovered})
	}
	countLostWrites(all, seen)
	for i, o := range all {
		all[i].Message = outageText(o, explained[i], members) + explained[i].caveat
	}
	return all
}

// absences tracks which members are away, as it reads sorted events.
type absences struct {
	pending []api.TimelineEvent
	by      map[string]api.TimelineEvent // the most telling event of each absent member
}

// telling ranks the events that show a member's absence: its own account comes first.
var telling = map[string]int{
	api.KindMemberSilent: 1, api.KindNodePaused: 2, api.KindNodeCrashed: 3, api.KindNodeStopped: 3, api.KindSyncFailed: 4,
}

func noteAbsence(by map[string]api.TimelineEvent, e api.TimelineEvent) {
	if telling[e.Kind] > 0 && telling[e.Kind] >= telling[by[e.Node].Kind] {
		by[e.Node] = e
	}
}

// endsAbsence reports whether e shows that its node is back, or is no longer expected.
func endsAbsence(e api.TimelineEvent) bool {
	switch e.Kind {
	case api.KindMemberBack, api.KindNodeStarted, api.KindLeaderElected, api.KindMemberJoined, api.KindMemberRemoved:
		return true
	}
	return false
}

// during returns the members that were away in an outage. Outages must be passed in order.
func (a *absences) during(o api.Outage, leader string) map[string]api.TimelineEvent {
	for ; len(a.pending) > 0 && a.pending[0].At.Before(o.Since); a.pending = a.pending[1:] {
		e := a.pending[0]
		if isRecovery(e) {
			clear(a.by)
		}
		if endsAbsence(e) {
			delete(a.by, e.Node)
		}
		noteAbsence(a.by, e)
	}
	away := maps.Clone(a.by)
	maps.DeleteFunc(away, func(_ string, e api.TimelineEvent) bool {
		// Only a leader is sure to notice a return.
		unsure := e.Kind == api.KindMemberSilent && !slices.Contains(e.SeenBy, leader) && o.Since.Sub(e.At) > slack
		return unsure || e.Kind == api.KindNodePaused && e.Until.Before(o.Since)
	})
	for _, e := range between(a.pending, o.Since, o.Until) {
		if _, known := away[e.Node]; !known || !wentDownLater(e, o.Since) {
			noteAbsence(away, e)
		}
	}
	if o.Leader == "" || o.Leader == leader {
		return away
	}
	// A leader that was cut off blames all others. If they elected one of theirs without it, they
	// were not away. On a link that drops packets, they notice its absence only after a timeout.
	blamedByLeader := func(e api.TimelineEvent) bool {
		return e.Kind == api.KindMemberSilent && slices.Equal(e.SeenBy, []string{leader})
	}
	for _, e := range between(a.pending, o.Until, o.Until.Add(requestTimeout)) {
		if e.Kind == api.KindMemberSilent && e.Node == leader && blamedByLeader(away[o.Leader]) {
			noteAbsence(away, e)
		}
	}
	// After an early election, it may be back before they do.
	if e, cutOff := away[leader]; cutOff && !wentDownLater(e, o.Since) || o.Until.Sub(o.Since) < slack {
		maps.DeleteFunc(away, func(_ string, e api.TimelineEvent) bool { return blamedByLeader(e) })
	}
	return away
}

// wentDownLater reports whether e is a member's own record of an absence that began too long after an
// outage to be its cause.
func wentDownLater(e api.TimelineEvent, outage time.Time) bool {
	return e.Kind != api.KindMemberSilent && e.At.Sub(outage) > requestTimeout
}

// blame returns the members that caused an outage, and phrases that say how.
func blame(l *leadership, since time.Time, away map[string]api.TimelineEvent) (nodes, why []string) {
	if l.wasRemoved() && away[l.leader].Kind != api.KindNodePaused {
		away[l.leader] = api.TimelineEvent{Kind: api.KindMemberRemoved}
	}
	if _, known := away[l.leader]; !known && len(l.losses) > 0 && (!l.steppedDown() || len(away) == 0) {
		away[l.leader] = api.TimelineEvent{Kind: api.KindLeaderLost}
	}
	nodes = slices.AppendSeq([]string{}, maps.Keys(away))
	slices.Sort(nodes)
	names := map[string][]string{} // by what they did
	var leaderDid string
	for _, id := range nodes {
		did := cmp.Or(absenceTexts[away[id].Kind], "became unreachable")
		if len(nodes) > 1 && wentDownLater(away[id], since) && (id != l.leader || l.steppedDown()) {
			did += " later"
		} else if id == l.leader {
			leaderDid = did
		}
		names[did] = append(names[did], id)
	}
	for _, did := range slices.Sorted(maps.Keys(names)) {
		if i := slices.Index(names[did], l.leader); did == leaderDid && len(names[did]) == 1 {
			names[did][i] = "the leader " + l.leader
		} else if did == leaderDid { // "the leader a and b" would read as two leaders
			names[did][i] += " (the leader)"
		}
		phrase := list(names[did]) + " " + did
		if did == absenceTexts[api.KindNodeCrashed] && len(names[did]) > 1 {
			phrase = list(names[did]) + " crashed or were killed"
		}
		why = append(why, phrase)
	}
	return nodes, why
}

var absenceTexts = map[string]string{
	api.KindNodePaused: "froze", api.KindNodeCrashed: "crashed or was killed",
	api.KindNodeStopped: "stopped", api.KindSyncFailed: "could not write to disk",
	api.KindMemberRemoved: "was removed from the cluster",
}

// countsInOutage reports whether e is a series of lost writes that an outage may have caused.
func countsInOutage(e api.TimelineEvent) bool {
	overLimit := e.Reason == api.CodeTooManyRequests || e.Reason == api.CodeQuotaExceeded || e.Reason == api.CodePrefixQuotaExceeded
	return (e.Kind == api.KindWritesRefused || e.Kind == api.KindWritesFailed) && !overLimit
}

// countLostWrites adds each series of lost writes to the last outage that it began in or near.
func countLostWrites(all []api.Outage, seen []api.TimelineEvent) {
	for _, e := range seen {
		if !countsInOutage(e) {
			continue
		}
		after, _ := slices.BinarySearchFunc(all, e.At, func(o api.Outage, t time.Time) int { return o.Since.Compare(t) })
		i, late := after-1, slack
		if e.Kind == api.KindWritesFailed {
			late += requestTimeout
		}
		if i < 0 || !all[i].Until.IsZero() && e.At.Sub(all[i].Until) > late {
			if i = after; i == len(all) || all[i].Since.Sub(e.At) > slack {
				continue
			}
		}
		if e.Kind == api.KindWritesRefused {
			all[i].Refused += e.Count
		} else {
			all[i].Failed += e.Count
		}
	}
}

func outageText(o api.Outage, x explanation, members []api.MemberTimeline) string {
	var present []string
	for _, m := range members {
		if m.Error == "" {
			present = append(present, m.ID)
		}
	}
	text := "There is no leader"
	switch {
	case x.resumed:
		text = "Writes were unavailable for " + durationText(o.Until.Sub(o.Since))
	case o.AtMost:
		text = "There was no leader for at most " + durationText(o.Until.Sub(o.Since))
	case !o.Until.IsZero():
		text = "There was no leader for " + durationText(o.Until.Sub(o.Since))
	case len(present) < len(members): // the others may have one
		text = list(present) + " can reach no leader"
	}
	if x.why != nil {
		text += ": " + strings.Join(x.why, ", and ")
	}
	switch {
	case o.Leader == "":
	case x.resumed:
		text += ". Then " + o.Leader + " continued to lead"
	case x.recovered:
		text += ". Then the cluster was recovered from " + o.Leader
	default:
		text += ". Then " + o.Leader + " was elected"
	}
	rejected := attempts(o.Refused) + " were rejected"
	if o.Refused == 1 {
		rejected = "1 write attempt was rejected"
	}
	var retries string
	if o.Refused+o.Failed > 1 {
		retries = " Each retry counts."
	}
	switch {
	case o.Refused > 0 && o.Failed > 0:
		return fmt.Sprintf("%s. %s, and %d more failed with an unknown outcome.%s", text, rejected, o.Failed, retries)
	case o.Refused > 0:
		return fmt.Sprintf("%s. %s.%s", text, rejected, retries)
	case o.Failed > 0:
		return fmt.Sprintf("%s. %s failed with an unknown outcome.%s", text, attempts(o.Failed), retries)
	}
	return text + ". No running member recorded a rejected or failed write."
}
