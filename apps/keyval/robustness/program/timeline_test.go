//go:build long

package program_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// events returns the timeline as keyval events prints it at n.
func (n *node) events(t *testing.T, since time.Time) (all api.Timeline, table string) {
	t.Helper()
	args := []string{"events", "-endpoints=" + n.HTTP, "-since=" + since.Format(time.RFC3339Nano)}
	got := run(t, append(args, "-o=json")...)
	if err := json.Unmarshal([]byte(got.stdout), &all); err != nil {
		t.Fatalf("keyval events: %v: %s", err, got.stderr)
	}
	return all, run(t, args...).stdout
}

func eventsOf(all api.Timeline, kind, node string) []api.TimelineEvent {
	return slices.DeleteFunc(slices.Clone(all.Events), func(e api.TimelineEvent) bool { return e.Kind != kind || e.Node != node })
}

// loseWrites writes at n until count writes have failed.
func (n *node) loseWrites(t *testing.T, count int) {
	t.Helper()
	await(t, "writes to fail", func() error {
		for count > 0 && n.ask(http.MethodPut, "/key/secret-key", "secret-value").status >= http.StatusInternalServerError {
			count--
		}
		if count > 0 {
			return fmt.Errorf("%d more must fail", count)
		}
		return nil
	})
}

func wantText(t *testing.T, table string, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(table, text) {
			t.Errorf("keyval events lacks %q:\n%s", text, table)
		}
	}
}

// The timeline shows what happened, when, to which member, and what clients noticed.
func TestTimelineExplainsOutages(t *testing.T) {
	began := time.Now()
	c := startCluster(t, "wal", 3, fast...)
	c.keyval("settings", "max_sessions=77")
	changed := time.Now()
	c.leader().put("secret-key", "secret-value")
	c.awaitKey("secret-key", "secret-value", c.nodes...)

	dead := c.leader()
	witness := others(c.nodes, dead)[0]
	killed := time.Now()
	kill9(dead)
	var lost uint64
	if witness.tryPut("secret-key", "secret-value") != nil { // on a busy machine the election may come first
		lost++
	}
	next := c.leader()
	await(t, "the new leader to miss the old one", func() error {
		var all api.Timeline
		if err := next.getJSON("/timeline", &all); err != nil || len(eventsOf(all, api.KindMemberSilent, dead.ID)) == 0 {
			return fmt.Errorf("%v: %+v", err, all.Events)
		}
		return nil
	})
	all, table := witness.events(t, killed)
	if len(all.Outages) == 0 {
		t.Fatalf("no outage after the leader was killed:\n%s", table)
	}
	if o := all.Outages[0]; !slices.Contains(o.Nodes, dead.ID) || o.Since.Before(began) || o.Until.Before(killed) || o.Refused+o.Failed != lost {
		t.Errorf("got %+v, want an outage of %s around %v with %d lost writes", o, dead.ID, killed, lost)
	}
	wantText(t, table, "the leader "+dead.ID+" became unreachable", next.ID+" became the leader", "the records of "+dead.ID+" are missing")

	second := others(c.nodes, dead, next)[0]
	kill9(second)
	next.loseWrites(t, 20)
	all, table = next.events(t, killed)
	if n := len(all.Outages); n == 0 || !all.Outages[n-1].Until.IsZero() {
		t.Fatalf("no lasting outage without a quorum:\n%s", table)
	}
	wantText(t, table, next.ID+" can reach no leader: ", second.ID+" became unreachable from "+next.ID, "write attempts: there was no leader")

	c.startAll(dead, second)
	c.leader().put("back", "again")
	c.awaitKey("back", "again", c.nodes...)
	all, table = dead.events(t, began)
	t.Log("\n" + table)
	if o := all.Outages[len(all.Outages)-1]; o.Until.IsZero() || o.Leader == "" {
		t.Errorf("the outage has not ended: %+v", o)
	}
	if !slices.ContainsFunc(all.Outages, func(o api.Outage) bool {
		return o.Refused+o.Failed == 20 && slices.Contains(o.Nodes, dead.ID) && slices.Contains(o.Nodes, second.ID)
	}) {
		t.Errorf("got %+v, want an outage of %s and %s with 20 lost writes", all.Outages, dead.ID, second.ID)
	}
	if all.Total == nil || all.Total.Refused+all.Total.Failed < 20 || all.Total.Writes == 0 || all.Total.P99MS == 0 || all.Total.MemoryBytes == 0 {
		t.Errorf("got the metrics %+v, want writes, their latency, memory and 20 lost writes", all.Total)
	}
	for _, n := range []*node{dead, second} {
		if crashes, joins := eventsOf(all, api.KindNodeCrashed, n.ID), eventsOf(all, api.KindMemberJoined, n.ID); len(crashes) != 1 || len(joins) != 1 {
			t.Errorf("%s has the crashes %+v and the joins %+v, want one of each", n.ID, crashes, joins)
		}
	}
	for _, n := range c.nodes {
		if starts, joins := eventsOf(all, api.KindNodeStarted, n.ID), eventsOf(all, api.KindMemberJoined, n.ID); len(starts) == 0 || len(joins) == 0 || joins[0].At.Before(starts[0].At) {
			t.Errorf("%s has the starts %+v and the joins %+v, want a start first", n.ID, starts, joins)
		}
	}
	// Two members have replayed the change since.
	if got := eventsOf(all, api.KindSettingChanged, ""); len(got) != 1 || got[0].At.After(changed) || got[0].Old != "10000" || got[0].New != "77" || len(got[0].SeenBy) != 3 {
		t.Errorf("got %+v, want one change from 10000 to 77 before %v, seen by all", got, changed)
	}
	if text, _ := json.Marshal(all); strings.Contains(string(text), "secret-") {
		t.Errorf("the timeline has a key or a value: %s", text)
	}
}
