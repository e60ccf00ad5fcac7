package timeline

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

func second(s float64) time.Time { return time.Unix(1_000_000, 0).Add(time.Duration(s * 1e9)).UTC() }

// play records a script on the members a, b and c, of which a is the leader in term 1. A line is
// "SECOND OBSERVERS WHAT [MEMBER [TERM]]", or "SECOND MEMBERS paused DURATION".
// Members in down do not respond, and those in led know a
// leader at the end.
func play(t *testing.T, script, down, led string, q api.TimelineQuery) api.Timeline {
	t.Helper()
	recorders := map[rune]*Recorder{'a': load("a", ""), 'b': load("b", ""), 'c': load("c", "")}
	observed := map[string]node.EventKind{
		"found": node.LeaderFound, "lost": node.LeaderLost, "removed": node.LeaderLost, "replaced": node.LeaderReplaced, "silent": node.MemberSilent, "back": node.MemberBack,
	}
	for line := range strings.SplitSeq("0 abc found a 1;"+script, ";") {
		f := append(strings.Fields(line), "", "")
		at, err := strconv.ParseFloat(f[0], 64)
		must(t, err)
		term, _ := strconv.ParseUint(f[4], 10, 64)
		for _, id := range f[1] {
			if kind := observed[f[2]]; kind != 0 {
				recorders[id].Observe(node.Event{Kind: kind, Member: f[3], Term: term, At: second(at), Removed: f[2] == "removed"})
			} else if f[2] == "paused" {
				length, err := time.ParseDuration(f[3])
				must(t, err)
				recorders[id].noteAwake(second(at))
				recorders[id].noteAwake(second(at).Add(length))
			} else {
				recorders[id].add(api.TimelineEvent{At: second(at), Kind: f[2], Node: string(id), Reason: f[3], Count: term, Message: f[2]})
			}
		}
	}
	var parts []api.Timeline
	for _, id := range "abc" {
		part := recorders[id].Local(q)
		if strings.ContainsRune(led, id) {
			part.Members[0].Leader = "any"
		}
		if strings.ContainsRune(down, id) {
			part = Missing(string(id), "timed out")
		}
		parts = append(parts, part)
	}
	return Merge(q, parts)
}

func TestOutages(t *testing.T) {
	const killed = "10 bc lost a 1; 10 bc silent a; 10.5 c writes_refused no_leader 7; 12 bc found b 2; 20 c writes_failed outcome_unknown 1"
	const quorum = "10 a lost a 1; 10 a silent b; 10.1 a silent c; 11 a writes_refused no_leader 40; 12 a writes_refused too_many_requests 9"
	for name, c := range map[string]struct {
		script, down, led string
		want              []string
	}{
		"a removed leader, of which one member knows": {"10 b lost a 1; 10.1 c removed a 1; 11 bc found b 2", "a", "bc", []string{
			"10.1-11 [a] There was no leader for 0.9 s: the leader a was removed from the cluster. Then b was elected.",
		}},
		"a killed leader": {killed, "a", "bc", []string{
			"10-12 [a] There was no leader for 2.0 s: the leader a became unreachable. Then b was elected. 7 write attempts were rejected, and 1 more failed with an unknown outcome. Each retry counts.",
		}},
		"and its own account": {killed + "; 6 a node_crashed; 60 a node_started; 61 a found b 2", "", "abc", []string{
			"10-12 [a] There was no leader for 2.0 s: the leader a crashed or was killed.",
		}},
		"and only that account": {killed + "; 6 a node_crashed; 60 a node_started; 61 a found b 2", "bc", "a", []string{
			"6-61 [a] There was no leader for at most 55 s: the leader a crashed or was killed.",
		}},
		"a follower survives, and is restarted": {"10 b lost a 1; 10 b silent a; 10 b silent c; 50 b node_stopped; 55 b node_started", "ac", "", []string{
			"10- [a b c] b can reach no leader: a (the leader) and c became unreachable, and b stopped later.",
		}},
		"all crash, and a follower is recovered": {"10 b node_crashed; 30 b restore; 31 b node_started; 31 b found b 2", "ac", "b", []string{
			"10-31 [b] There was no leader for at most 21 s: b crashed or was killed. Then the cluster was recovered from b.",
		}},
		"and that follower had restarts": {
			"3 b node_stopped; 4 b node_started; 20 b node_crashed; 30 b node_started; 32 b silent a; 50 b node_stopped; " +
				"51 b node_started; 52 b node_stopped; 60 b restore; 61 b found b 2", "ac", "b",
			[]string{"20-61 [a b] There was no leader for at most 41 s: "},
		},
		"an early election": {"10 bc lost a 1; 10.04 bc found b 2; 8 a node_crashed; 10.5 a node_started; 10.6 a found b 2", "", "abc", []string{
			"10-10.04 [a] There was no leader for 0.04 s: the leader a crashed or was killed. Then b was elected.",
		}},
		"and a member that had no doubts": {"10 b lost a 1; 10.1 c replaced a 1; 10.3 bc found b 2", "a", "bc", []string{
			"10.1-10.3 [a] There was no leader for 0.2 s: the leader a became unreachable.",
		}},
		"and a clock that is ahead": {"10 b lost a 1; 10.04 b found b 2; 10.2 c lost a 1; 10.24 c found b 2", "a", "bc", []string{
			"10-10.04 [a] There was no leader for 0.04 s: the leader a became unreachable.",
		}},
		"and a leader that wakes and blames the others": {"10 abc lost a 1; 10 a silent b; 10 a silent c; 10.3 bc found b 2; 11 a found b 2", "", "abc", []string{
			"10-10.3 [a] There was no leader for 0.3 s: the leader a became unreachable.",
		}},
		"a slow transfer": {"10 abc replaced a 1; 12 abc found b 2", "", "abc", []string{
			"10-12 [a] There was no leader for 2.0 s: the leader a handed over, and the election was slow. Then b was elected.",
		}},
		"a lost quorum": {quorum, "bc", "", []string{
			"10- [b c] a can reach no leader: b and c became unreachable. 40 write attempts were rejected. Each retry counts.",
		}},
		"and its return": {quorum + "; 29 a back b; 30 ab found a 2", "c", "ab", []string{
			"10-30 [b c] There was no leader for 20 s: b and c became unreachable. Then a was elected.",
		}},
		"and a restart of the survivor": {quorum + "; 50 a node_stopped; 55 a node_started", "bc", "", []string{
			"10- [a b c] a can reach no leader: b and c became unreachable, and a stopped later.",
		}},
		"and a crash after the recovery": {
			quorum + "; 30 a restore; 31 a found a 2; 60 a node_crashed; 70 a node_started; 71 a found a 3", "bc", "a",
			[]string{"10-31 [b c] There was no leader for 21 s: b and c became unreachable. Then the cluster was recovered from a.", "60-71 [a] "},
		},
		"and the election of a member that returns": {quorum + "; 50 a node_stopped; 55 a node_started; 60 a found b 2", "bc", "a", []string{
			"10-60 [a b c] There was no leader for at most 50 s: b and c became unreachable, and a stopped later.",
		}},
		"and its return by a restart": {quorum + "; 28 b node_stopped; 29 b node_started; 30 ab found a 2", "c", "ab", []string{
			"10-30 [b c] There was no leader for 20 s: b and c became unreachable.",
		}},
		"a leader that is cut off": {"10 a lost a 1; 10 a silent b; 10 a silent c; 10 bc lost a 1; 10 bc silent a; 12 bc found c 2", "", "bc", []string{
			"10-12 [a] There was no leader for 2.0 s: the leader a became unreachable.",
		}},
		"and is missed only after the election": {"10 a lost a 1; 10 a silent b; 10 a silent c; 10 bc lost a 1; 12 bc found c 2; 17 c silent a", "", "bc", []string{
			"10-12 [a] There was no leader for 2.0 s: the leader a became unreachable.",
		}},
		"and only its records remain": {"10 a lost a 1; 10 a silent b; 10 a silent c; 60 a found c 2", "bc", "a", []string{
			"10-60 [b c] There was no leader for at most 50 s: b and c became unreachable. Then c was elected. No running member recorded a rejected or failed write. The records of c are missing, so it may have been elected earlier.",
		}},
		"all lose power": {"10 abc node_crashed; 50 abc node_started; 52 abc found c 2", "", "abc", []string{
			"10-52 [a b c] There was no leader for 42 s: a (the leader), b and c crashed or were killed. Then c was elected. No running",
		}},
		"and the leader stays down, long after a follower's glitch": {
			"3 b lost a 1; 5 b found a 1; 10 bc node_crashed; 50 bc node_started; 52 bc found c 2", "a", "bc",
			[]string{"10-52 [b c] "},
		},
		"all freeze": {"10 abc paused 15s; 25 b writes_failed outcome_unknown 1", "", "abc", []string{
			"10-25 [a b c] Writes were unavailable for 15 s: a (the leader), b and c froze. Then a continued to lead. 1 write attempt failed",
		}},
		"and then elect":  {"9.5 abc paused 15s; 10 abc lost a 1; 26 abc found b 2", "", "abc", []string{"10-26 [a b c] There was no leader"}},
		"and elect later": {"3 abc paused 4s;" + killed, "", "abc", []string{"3-7 [a b c] Writes", "10-12 [a] There was no leader"}},
		"the leader freezes while a follower is down": {"5 c node_stopped; 10 a paused 5s", "", "ab", []string{
			"10-15 [a c] Writes were unavailable for 5.0 s: the leader a froze, and c stopped.",
		}},
		"a leader freezes just after its election": {"-0.5 a paused 15s", "", "abc", []string{"0-14.5 [a] Writes"}},
		"a frozen leader is replaced":              {"6 a paused 30s; 10 bc lost a 1; 10.3 bc found b 2", "", "abc", []string{"10-10.3 [a] There was no leader"}},
		"a follower freezes":                       {"10 c paused 15s", "", "abc", nil},
		"a follower that is cut off":               {"10 c lost a 1; 10 c silent a; 10 c silent b; 10 a silent c", "", "ab", nil},
		"a transfer":                               {"10 abc replaced a 1; 10.02 abc found b 2", "", "abc", nil},
		"a transfer before a shutdown":             {"9.9 bc replaced a 1; 10.02 bc found b 2; 10.1 b silent a", "a", "bc", nil},
	} {
		var got []string
		for _, o := range play(t, c.script, c.down, c.led, always).Outages {
			until := ""
			if !o.Until.IsZero() {
				until = fmt.Sprint(o.Until.Sub(second(0)).Seconds())
			}
			got = append(got, fmt.Sprintf("%v-%s %v %s", o.Since.Sub(second(0)).Seconds(), until, o.Nodes, o.Message))
		}
		if !slices.EqualFunc(got, c.want, strings.HasPrefix) {
			t.Errorf("%s:\n got %q\nwant %q", name, got, c.want)
		}
	}
}

func TestReturnWithoutRecord(t *testing.T) {
	for script, want := range map[string]string{
		"20 ab found b 2; 40 b silent c":                    "silent 10, back 20, silent 40",
		"20 ab found b 2; 25 b silent c":                    "silent 10",
		"20 ab found b 2; 40 a silent c":                    "silent 10, silent 40",
		"20 ab found b 2; 39 b node_started; 40 b silent c": "silent 10",
		"15 a back c; 20 ab found b 2; 40 b silent c":       "silent 10, back 15, silent 40",
		"20 ab found c 2; 25 b lost c 2; 25 b silent c":     "silent 10, silent 25",
	} {
		var got []string
		for _, e := range play(t, "10 a silent c;"+script, "c", "ab", always).Events {
			if kind, ok := strings.CutPrefix(e.Kind, "member_"); ok {
				got = append(got, fmt.Sprint(kind, " ", e.At.Sub(second(0)).Seconds()))
			}
		}
		if got := strings.Join(got, ", "); got != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}

func TestEventsAppearOnce(t *testing.T) {
	const script = "6 a node_crashed; 10 b lost a 1; 10.1 c lost a 1; 10.2 bc silent a; 12 b found b 2; 12.1 c found b 2; 60 a node_started; 61 a found b 2; 61 b back a; 70 b silent a"
	got := play(t, script, "", "abc", always)
	wantMessages(t, got.Events, "a became the leader in term 1", "a crashed", "b and c lost contact with the leader a", "a became unreachable from b and c",
		"b became the leader in term 2", "node_started", "a is reachable again from b", "a became unreachable from b")
	if crash, election := got.Events[1].At, got.Events[4].At; !crash.Equal(second(10)) || !election.Equal(second(12)) {
		t.Errorf("got the crash at %v and the election at %v, want the seconds 10 and 12", crash, election)
	}
	// A member that learns of an old election does not move it into the period.
	got = play(t, script, "", "abc", api.TimelineQuery{Since: second(50), Until: second(65)})
	if wantMessages(t, got.Events, "node_started", "a is reachable again from b"); len(got.Outages) > 0 {
		t.Errorf("got the outages %+v from before the period", got.Outages)
	}
	// An outage that spans the period is reported in full.
	got = play(t, script, "", "abc", api.TimelineQuery{Since: second(11), Until: second(11.5)})
	if len(got.Outages) != 1 || !got.Outages[0].Until.Equal(second(12)) {
		t.Errorf("got the outages %+v, want one until second 12", got.Outages)
	}
}

func TestStopOnRequestIsNoWarning(t *testing.T) {
	const script = "9.9 a silent b; 10 b node_stopped; 20 b node_started; 21 a back b; 30 a silent b"
	got := play(t, script, "", "abc", api.TimelineQuery{Since: second(1), Until: second(60)}).Events
	wantMessages(t, got, "node_stopped", "b became unreachable", "node_started", "b is reachable again", "b became unreachable")
	if len(got) == 5 && (got[1].Severity != note || got[4].Severity != warning) {
		t.Errorf("got the severities %s after the stop and %s later, want a note and a warning", got[1].Severity, got[4].Severity)
	}
}

func TestElectionFollowsJoinAndReturn(t *testing.T) {
	const script = "0.01 a member_joined; 10 bc lost a 1; 10 b silent a; 20 ab found a 2; 20.01 b back a; 20.3 b silent a; 20.9 b back a"
	wantMessages(t, play(t, script, "", "abc", always).Events, "member_joined", "a became the leader in term 1", "b and c lost contact", "a became unreachable",
		"a is reachable again", "a became the leader in term 2", "a became unreachable", "a is reachable again")
}

func TestPointsWithoutLeaderRecordsAreIncomplete(t *testing.T) {
	a, b := load("a", ""), load("b", "")
	b.Observe(node.Event{Kind: node.LeaderFound, Member: "a", Term: 1, At: second(0)})
	b.Observe(node.Event{Kind: node.LeaderLost, Member: "a", Term: 1, At: second(15)})
	a.add(api.TimelineEvent{Kind: api.KindNodeCrashed, Node: "a", At: second(15)})
	b.Observe(node.Event{Kind: node.LeaderFound, Member: "b", Term: 2, At: second(35)})
	for at := 0.0; at <= 50; at += 5 {
		a.sampleAt(second(at), Reading{})
		b.sampleAt(second(at), Reading{})
	}
	for name, c := range map[string]struct {
		leader api.Timeline
		want   []bool
	}{
		"the leader is down":                  {Missing("a", "timed out"), []bool{true, true, false, false, false}},
		"it is back, without its last counts": {a.Local(always), []bool{false, true, false, false, false}},
	} {
		var got []bool
		for _, p := range Merge(always, []api.Timeline{c.leader, b.Local(always)}).Points {
			got = append(got, p.Incomplete)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// No other member has a point in the step in which the leader died: the last second of that step counts
// in their next one.
func TestLeadershipWithoutPointsIsIncomplete(t *testing.T) {
	b := load("b", "")
	b.Observe(node.Event{Kind: node.LeaderFound, Member: "a", Term: 1, At: second(9.1)})
	b.Observe(node.Event{Kind: node.LeaderLost, Member: "a", Term: 1, At: second(9.9)})
	for at := 9.0; at < 30; at += 5 {
		b.sampleAt(second(at), Reading{})
	}
	for since, want := range map[float64][]bool{0: {true, false}, 10: {false, false}} {
		q := api.TimelineQuery{Since: second(since), Until: second(30), Points: 360}
		merged := Merge(q, []api.Timeline{Missing("a", "timed out"), b.Local(q)})
		var got []bool
		for _, p := range merged.Points {
			got = append(got, p.Incomplete)
		}
		if !slices.Equal(got, want) || merged.Total.Incomplete != want[0] {
			t.Errorf("since second %v: got %v and the total %v, want %v", since, got, merged.Total.Incomplete, want)
		}
	}
}

func TestDurationText(t *testing.T) {
	for seconds, want := range map[float64]string{0.35: "0.4 s", 9.96: "10 s", 59.6: "1 min", 114: "1 min 54 s", 3599.7: "1 h", 7290: "2 h 2 min"} {
		if got := durationText(time.Duration(seconds * 1e9)); got != want {
			t.Errorf("%v seconds: got %q, want %q", seconds, got, want)
		}
	}
}

func TestOutageCountsWritesOutsideThePeriod(t *testing.T) {
	script := "10 a lost a 1; 10 a silent b; 10 a silent c;" + strings.Repeat("11 a writes_refused no_leader 1;", 300) +
		"90 a writes_failed outcome_unknown 2; 100 ab found a 2"
	got := play(t, script, "c", "ab", api.TimelineQuery{Since: second(40), Until: second(50), Points: 1})
	if len(got.Outages) != 1 || got.Outages[0].Refused != 300 || got.Outages[0].Failed != 2 || len(got.Events) != 0 {
		t.Errorf("got the outages %+v and %d events, want one with 300 rejected and 2 failed writes, and no events", got.Outages, len(got.Events))
	}
}

// Two followers of three are a majority, whatever the size of the cluster is later.
func TestOutageOutlivesGrowth(t *testing.T) {
	seen := []api.TimelineEvent{
		{At: second(0), Kind: api.KindLeaderElected, Node: "a", Term: 1},
		{At: second(10), Kind: api.KindNodeCrashed, Node: "b"},
		{At: second(10), Kind: api.KindNodeCrashed, Node: "c"},
		{At: second(52), Kind: api.KindLeaderElected, Node: "c", Term: 2},
		{At: second(60), Kind: api.KindMemberRemoved, Node: "a"},
	}
	members := []api.MemberTimeline{{ID: "b"}, {ID: "c", Leader: "c"}}
	for _, id := range []string{"d", "e", "f"} {
		members = append(members, api.MemberTimeline{ID: id})
		seen = append(seen, api.TimelineEvent{At: second(70), Kind: api.KindMemberJoined, Node: id})
		if got := outages(seen, members); len(got) != 1 || !got[0].Since.Equal(second(10)) {
			t.Errorf("with %d members: got the outages %+v, want one since second 10", len(members), got)
		}
	}
}

func TestReplacedLeaderDoesNotBlameItsElectors(t *testing.T) {
	const script = "10 abc lost a 1; 10 a silent b; 10 a silent c; 10 b silent a; 10.3 bc found b 2; 10.8 a found b 2"
	var silent string
	for _, e := range play(t, script, "", "abc", api.TimelineQuery{Since: second(0), Until: second(60)}).Events {
		if e.Kind == api.KindMemberSilent {
			silent += e.Node
		}
	}
	if silent != "a" {
		t.Errorf("got silences of %q, want only that of a", silent)
	}
}
