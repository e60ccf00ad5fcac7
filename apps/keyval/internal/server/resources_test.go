package server

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

func TestConnectionLimitFitsFileLimit(t *testing.T) {
	for files, want := range map[uint64]int{64: 8, 256: 128, 1024: 704, 1 << 20: 3<<18 - 64, 1<<64 - 1: 1610612669} {
		if got := connsWithin(files); got != want {
			t.Errorf("with a limit of %d files: got %d connections, want %d", files, got, want)
		}
	}
}

func TestShortages(t *testing.T) {
	little, much := uint64(100<<20), uint64(100<<30)
	for _, c := range []struct {
		name  string
		usage api.Usage
		want  string // the start of the only one; empty for none
	}{
		{"nothing known", api.Usage{StateBytes: 1 << 40, OpenFiles: 9}, ""},
		{"plenty", api.Usage{StateBytes: 89, QuotaBytes: 100, FreeBytes: &much, OpenFiles: 89, OpenFilesLimit: 100}, ""},
		{"quota nearly used", api.Usage{StateBytes: 95, QuotaBytes: 100}, "95 % of the quota of 100B is used"},
		{"quota used", api.Usage{StateBytes: 4<<30 - 100, QuotaBytes: 4 << 30}, "the quota of 4GiB is used up"},
		{
			"quota used by leases",
			api.Usage{StateBytes: 95, QuotaBytes: 100, Prefixes: []api.PrefixWarning{{Kind: api.PrefixCause, Other: "leases"}}},
			"95 % of the quota of 100B is used: revoke leases",
		},
		{"disk", api.Usage{FreeBytes: &little, SnapshotBytes: 2 << 30}, "the disk of the data directory has 100MiB left, but the log and the next snapshot may need 1.2GiB"},
		{"files", api.Usage{OpenFiles: 930, OpenFilesLimit: 1024}, "930 of 1024 files are open"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := shortages(&c.usage)
			if (c.want == "") != (len(got) == 0) || len(got) > 1 {
				t.Fatalf("got %q, want %q", got, c.want)
			}
			for _, why := range got {
				if !strings.HasPrefix(why.String(), c.want) {
					t.Errorf("got %q, want %q", why, c.want)
				}
			}
		})
	}
}

func TestHistoryShortage(t *testing.T) {
	const mib = 1 << 20
	held := fsm.HistoryLimits{Held: true, Bytes: 1024 * mib, Budget: 1024 * mib}
	capped := fsm.HistoryLimits{Held: true, Bytes: 400 * mib, Budget: 1024 * mib, Cap: 400 * mib}
	for _, c := range []struct {
		name            string
		limits          fsm.HistoryLimits
		history, memory uint64 // in MiB
		want            string
	}{
		{"not held", fsm.HistoryLimits{Bytes: 64 * mib}, 64, 100, ""},
		{"set explicitly", fsm.HistoryLimits{Held: true, Bytes: 64 * mib}, 64, 100, ""},
		{"plenty", held, 900, 8192, ""},
		{"budget used", held, 1000, 8192, ""},
		{"budget used, memory unknown", held, 1000, 0, ""},
		{"cap used", capped, 400, 1000, ""},
		{"small follower, little history", held, 100, 1000, ""},
		{"small follower", held, 380, 1000, "1000MiB of memory have room for 400MiB"},
	} {
		got := historyShortage(&node.Status{HistoryBytes: c.history * mib, HistoryLimits: c.limits}, c.memory*mib)
		if (got == nil) != (c.want == "") || got != nil && !strings.Contains(got[0].String(), c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestWarnsOnceAboutQuotaOverMemory(t *testing.T) {
	var out strings.Builder
	c := quotaCheck{log: slog.New(slog.NewTextHandler(&out, nil)), memory: 1 << 30}
	for _, step := range []struct {
		quota uint64
		warns bool
	}{{4 << 30, true}, {4 << 30, false}, {256 << 20, false}, {0, false}, {600 << 20, true}} {
		out.Reset()
		c.check(step.quota)
		if got := strings.Contains(out.String(), "quota_bytes=102MiB"); got != step.warns {
			t.Errorf("quota %d: got the log %q, want a warning: %v", step.quota, out.String(), step.warns)
		}
	}
}
