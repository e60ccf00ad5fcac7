package cluster

import (
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client/api"
)

func TestParseSettings(t *testing.T) {
	got, err := parseSettings([]string{"max_value_bytes=4MiB", "max_requests_per_second=100", "quota_bytes=0", "remove_silent_after_seconds=12h"})
	if err != nil || *got.MaxValueBytes != 4<<20 || *got.MaxRequestsPerSecond != 100 || *got.QuotaBytes != 0 || got.MaxKeyBytes != nil || *got.RemoveSilentAfterSeconds != 12*60*60 {
		t.Errorf("got %+v, %v", got, err)
	}
	for arg, says := range map[string]string{
		"max_value_byte=1": "did you mean max_value_bytes", "max_operations": "NAME=VALUE",
		"max_operations=4MiB": "whole number", "quota_bytes=-1": "whole number",
		"remove_silent_after_seconds=1500ms": "whole number", "remove_silent_after_seconds=-1m": "whole number",
	} {
		if _, err := parseSettings([]string{arg}); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s gave %v, want %q", arg, err, says)
		}
	}
}

func TestSettingsAsked(t *testing.T) {
	all := strings.Join(session.SettingNames(), " ")
	for _, tt := range []struct{ args, shown, changes, says string }{
		{"", all, "", ""},
		{"get", all, "", ""},
		{"get quota_bytes max_sessions", "quota_bytes max_sessions", "", ""},
		{"quota_bytes=1 max_sessions=2", all, "quota_bytes=1 max_sessions=2", ""},
		{"set quota_bytes=1", all, "quota_bytes=1", ""},
		{"set", "", "", "nothing to set"},
		{"quota_bytes", "quota_bytes", "", ""},
		{"quota_bytes max_sessions", "quota_bytes max_sessions", "", ""},
		{"quota_byte", "", "", "did you mean quota_bytes"},
		{"quota_bytes 4MiB", "", "", "use keyval settings quota_bytes=4MiB"},
		{"get quota_byte", "", "", "did you mean quota_bytes"},
	} {
		shown, changes, err := parseSettingsArgs(strings.Fields(tt.args))
		if strings.Join(shown, " ") != tt.shown || strings.Join(changes, " ") != tt.changes ||
			(err == nil) != (tt.says == "") || err != nil && !strings.Contains(err.Error(), tt.says) {
			t.Errorf("settings %s: got %q, %q, %v", tt.args, shown, changes, err)
		}
	}
}

func TestHeldLimit(t *testing.T) {
	held := api.Usage{HistoryHeld: true, HistoryLimitBytes: 1 << 30}
	set := api.Usage{HistoryHeld: true, HistoryLimitBytes: 100, HistoryLimitRevisions: 100}
	for _, tt := range []struct {
		name  string
		usage api.Usage
		want  string
	}{
		{"history_revisions", api.Usage{}, ""},
		{"history_revisions", held, "; now unlimited"},
		{"history_revisions", set, ""},
		{"history_bytes", held, "; now 1073741824 (1GiB)"},
		{"history_bytes", set, ""},
		{"quota_bytes", held, ""},
	} {
		if got, _, _ := strings.Cut(heldLimit(tt.name, 100, &tt.usage), ","); got != tt.want {
			t.Errorf("%s with %+v: got %q, want %q", tt.name, tt.usage, got, tt.want)
		}
	}
}
