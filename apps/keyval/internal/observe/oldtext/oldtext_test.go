package oldtext

import (
	"slices"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestWarningsOfOlderRelease(t *testing.T) {
	for text, want := range map[string]api.Warning{
		"n2 has not answered for 5m0s: restart it; it is removed automatically after 1h0m0s": {
			Code: api.WarningSilent, Member: "n2", RemovedAfterMS: 3_600_000, Message: "has not answered for 5m0s", Remedy: "restart it",
		},
		"n2 is behind by 8MiB, receives a snapshot at 1MiB/s": {
			Code: api.WarningBehind, Member: "n2", Snapshot: true, Message: "behind by 8MiB, receives a snapshot at 1MiB/s",
		},
		"member 2a at http://a:1 was announced 1h0m0s ago and has not joined: start it": {
			Code: api.WarningAnnounced, Message: "member 2a at http://a:1 was announced 1h0m0s ago and has not joined", Remedy: "start it",
		},
		"the quota of 1GiB is used up: writes that add data are refused; delete keys": {
			Code: api.WarningQuota, Message: "the quota of 1GiB is used up", Remedy: "writes that add data are refused; delete keys",
		},
		"the disk is full": {Message: "the disk is full"},
	} {
		if got := Warnings(nil, []string{text}); !slices.Equal(got, []api.Warning{want}) || want.String() != text {
			t.Errorf("%s: got %#v, want %#v, which reads %q", text, got, want, want.String())
		}
	}
}

func TestDetailsOverrideTexts(t *testing.T) {
	details := []api.Warning{{Code: api.WarningDataDirectory, Message: "/srv/the quota of x has vanished"}}
	if got := Warnings(details, []string{details[0].String()}); !slices.Equal(got, details) {
		t.Errorf("got %#v, want %#v", got, details)
	}
}
