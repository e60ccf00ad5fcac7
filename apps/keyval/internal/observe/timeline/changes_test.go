package timeline

import (
	"slices"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
)

func TestQuotaEventsNameVisiblePrefixes(t *testing.T) {
	var all changes
	all.quotas(
		[]fsm.Quota{{Prefix: "a/gone", MaxKeys: 1}, {Prefix: "a/raised", MaxKeys: 1}, {Prefix: "a/same", MaxKeys: 1}},
		[]fsm.Quota{{Prefix: "a/raised", MaxKeys: 2, MaxBytes: 1 << 20}, {Prefix: "a/same", MaxKeys: 1}, {Prefix: "secret", MaxKeys: 1}})
	timeline := api.Timeline{Events: all}
	HidePrefixes(&timeline, func(prefix string) bool { return prefix != "secret" })
	var got []string
	for _, e := range timeline.Events {
		got = append(got, e.Subject+": "+e.Message)
	}
	want := []string{`a/gone: the prefix "a/gone" no longer has a quota`, `a/raised: the prefix "a/raised" has a quota of 1MiB and 2 keys`, ": the quota of a prefix changed"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
