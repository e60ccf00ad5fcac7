package timeline

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

func TestHiddenPrefixesRevealNoLimits(t *testing.T) {
	const clusterWide = "the state uses 90 % of the quota of 1GiB"
	timeline := func(visible func(string) bool) api.Timeline {
		var all changes
		all.quotas([]fsm.Quota{{Prefix: "secret", MaxKeys: 771}, {Prefix: "\xff", MaxKeys: 772}},
			[]fsm.Quota{{Prefix: "secret", MaxKeys: 773}, {Prefix: "\xff", MaxKeys: 774}})
		r := load("a", "")
		stored := func(prefix, message string) { // earlier releases gave these events no reason
			r.add(api.TimelineEvent{At: time.Now(), Kind: api.KindSpaceShort, Severity: warning, Subject: prefix, Message: message})
		}
		stored("secret", api.PrefixWarning{Prefix: "secret", Message: "uses 775"}.String())
		stored("", api.PrefixWarning{Message: "uses 776"}.String())
		stored("", clusterWide+"; "+api.PrefixWarning{Message: "uses 777"}.String())
		stored("", clusterWide)
		got := api.Timeline{Events: append(all, r.Local(always).Events...)}
		HidePrefixes(&got, visible)
		return got
	}
	texts := func(t api.Timeline) (all string) {
		for _, e := range t.Events {
			all += fmt.Sprintln(e.Subject, e.Old, e.New, e.Message)
		}
		return all
	}
	if got := texts(timeline(func(prefix string) bool { return prefix == "mine" })); strings.Contains(got, "77") || strings.Contains(got, "secret") || !strings.Contains(got, clusterWide) {
		t.Errorf("a limited user got\n%swant only the cluster's quota", got)
	}
	got := texts(timeline(func(string) bool { return true }))
	for n := 771; n <= 777; n++ {
		if !strings.Contains(got, fmt.Sprint(n)) {
			t.Errorf("a user who may read all keys got\n%swant %d in it", got, n)
		}
	}
}

func TestPrefixesAreHiddenWhateverTheWording(t *testing.T) {
	r := load("a", "")
	r.SpaceWarning(api.PrefixWarning{Message: "uses 771"}, "a folder that is not UTF-8 uses 771")
	r.SpaceWarning(api.PrefixWarning{Prefix: "secret", Message: "uses 772"}, "secret uses 772")
	r.add(api.TimelineEvent{At: time.Now(), Kind: api.KindSpaceShort, Reason: "of a later release", Message: "773"})
	r.SpaceWarning(api.PrefixWarning{}, "the quota is full, and a prefix would be named")
	r.SpaceWarning(api.PrefixWarning{Other: "leases", Message: "use it"}, "leases use it")
	got := r.Local(always)
	HidePrefixes(&got, func(string) bool { return false })
	hidden := namelessMessages[api.KindSpaceShort]
	wantMessages(t, got.Events, hidden, hidden, hidden, "the quota is full", "leases use it")
}

func TestDrainsHaveASubject(t *testing.T) {
	var now changes
	now.members([]*pb.Member{{Id: "a"}, {Id: "b", Drained: true}, {Id: "c"}}, []*pb.Member{{Id: "a", Drained: true}, {Id: "b"}, {Id: "c", Nonvoting: true}})
	var older []api.TimelineEvent
	for i, e := range now {
		older = append(older, api.TimelineEvent{At: second(float64(i)), ID: e.Node, Kind: e.Kind, Node: e.Node, Message: e.Message})
	}
	for name, events := range map[string][]api.TimelineEvent{"recorded": now, "of an older release": Merge(always, []api.Timeline{{Events: older}}).Events} {
		var got []string
		for _, e := range events {
			got = append(got, e.Subject+"="+e.New)
		}
		if want := []string{"drained=on", "drained=off", "="}; !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestBurstDisplacesNoOtherEvents(t *testing.T) {
	r := load("a", "")
	r.Observe(node.Event{Kind: node.LeaderFound, Member: "b", Term: 1, At: second(0)})
	r.Observe(node.Event{Kind: node.LeaderLost, Member: "b", Term: 1, At: second(10)})
	r.Observe(node.Event{Kind: node.LeaderFound, Member: "a", Term: 2, At: second(12)})
	const last = maxEvents + 100
	for i := range last + 1 {
		r.add(api.TimelineEvent{At: second(float64(20 + i)), Kind: api.KindQuotaChanged, Message: fmt.Sprint(i)})
	}
	for limit, want := range map[int][]string{
		1000: {"b became the leader", "a lost contact", "a became the leader", fmt.Sprint(last - 996)},
		4:    {fmt.Sprint(last - 3), fmt.Sprint(last - 2), fmt.Sprint(last - 1), fmt.Sprint(last)},
	} {
		got := Merge(always, []api.Timeline{r.Local(always)})
		Restrict(&got, nil, limit)
		if len(got.Events) != limit || got.OmittedEvents != maxEvents-limit || len(got.Outages) != 1 {
			t.Fatalf("got %d events, %d omitted and %d outages; want %d, %d and 1", len(got.Events), got.OmittedEvents, len(got.Outages), limit, maxEvents-limit)
		}
		if wantMessages(t, got.Events[:4], want...); !slices.Contains(messages(got.Events), fmt.Sprint(last)) {
			t.Errorf("a limit of %d dropped the newest event", limit)
		}
	}
}
