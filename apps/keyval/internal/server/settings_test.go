package server

import (
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
)

func TestFoundingDefaults(t *testing.T) {
	const mebibyte = 1 << 20
	quota := func(bytes uint64) *commandpb.Settings { return &commandpb.Settings{QuotaBytes: &bytes} }
	for _, tt := range []struct {
		name   string
		cfg    Config
		memory uint64
		want   *commandpb.Settings
	}{
		{"small node", Config{}, 1024 * mebibyte, quota(102 * mebibyte)},
		{"large node", Config{}, 1 << 40, quota(4 << 30)},
		{"unknown memory", Config{}, 0, &commandpb.Settings{}},
		{"etcd's flags", Config{EtcdLayout: true}, 1024 * mebibyte, &commandpb.Settings{}},
	} {
		tt.want.HideCompacted = new(uint64(1))
		if got := tt.cfg.foundingDefaults(tt.memory); !proto.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}

// withKeeper runs test in virtual time, on a cluster of one node.
func withKeeper(t *testing.T, test func(*testing.T, flagKeeper)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		_, transport := raft.NewInmemTransport("n")
		n, err := node.Open(node.Config{
			ID: "n", RaftAddr: "n", ClusterID: "c", Bootstrap: true,
			Store: raft.NewInmemStore(), Snapshots: new(node.MemorySnapshots), Transport: transport,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Close() })
		time.Sleep(5 * time.Second)
		test(t, flagKeeper{n, slog.New(slog.DiscardHandler)})
	})
}

func TestQuotaFlagOnlyRaises(t *testing.T) {
	withKeeper(t, func(t *testing.T, k flagKeeper) {
		for _, tt := range []struct{ has, flag, want uint64 }{{100, 200, 200}, {200, 100, 200}, {100, 0, 0}, {0, 100, 0}} {
			if err := k.propose(t.Context(), command.Configure(&commandpb.Settings{QuotaBytes: &tt.has})); err != nil {
				t.Fatal(err)
			}
			k.raiseQuota(t.Context(), tt.flag)
			if got := k.node.Status().QuotaBytes; got != tt.want {
				t.Errorf("quota %d, flag %d: got %d, want %d", tt.has, tt.flag, got, tt.want)
			}
		}
	})
}

func TestRetentionLeavesFiveMinutes(t *testing.T) {
	withKeeper(t, func(t *testing.T, k flagKeeper) {
		const keep, every = 10, 5 * time.Second
		const perInterval = uint64(compactInterval / every)
		go k.compact(t.Context(), keep)
		for i := range 4 * perInterval {
			if err := k.propose(t.Context(), command.Write(command.Put([]byte("a"), nil))); err != nil {
				t.Fatal(err)
			}
			time.Sleep(every)
			if kept := k.node.Revision() - k.node.State().Oldest(); kept < min(i+1, perInterval) || kept > 2*perInterval+3 {
				t.Fatalf("after %d writes, %d revisions are left, want those of five to ten minutes", i+1, kept)
			}
		}
		time.Sleep(40 * time.Minute) // longer than a hold lasts by itself
		if kept, held := k.node.Revision()-k.node.State().Oldest(), k.node.Status().HistoryLimits.Held; kept != keep || !held {
			t.Errorf("when idle: got %d revisions, held: %t, want %d that are held", kept, held, keep)
		}
	})
}

func TestPeriodicRetentionHidesOldValues(t *testing.T) {
	withKeeper(t, func(t *testing.T, k flagKeeper) {
		const age = 10 * time.Minute
		go k.compactByAge(t.Context(), age)
		put := command.Write(command.Put([]byte("a"), nil))
		for i, step := range []struct {
			do     *commandpb.Command
			wait   time.Duration
			oldest uint64
		}{
			{put, 2 * age, 0}, // the setting is off
			{command.Configure(&commandpb.Settings{HideCompacted: new(uint64(1))}), age / 5, 1},
			{put, age * 9 / 10, 1},
			{put, age * 4 / 10, 2},
		} {
			if err := k.propose(t.Context(), step.do); err != nil {
				t.Fatal(err)
			}
			time.Sleep(step.wait)
			if oldest, hidden := k.node.State().Oldest(), k.node.State().HiddenBefore(); oldest != step.oldest || hidden != step.oldest {
				t.Errorf("step %d: the history begins at %d and is hidden before %d, want %d", i, oldest, hidden, step.oldest)
			}
		}
	})
}

// Without hide_compacted, a periodic retention shortens a held history only to its usual length.
func TestPeriodicRetentionLeavesUsualHistory(t *testing.T) {
	withKeeper(t, func(t *testing.T, k flagKeeper) {
		const age, extra = time.Minute, 1000
		go k.compactByAge(t.Context(), age)
		puts := slices.Repeat([]*commandpb.Command{command.Write(command.Put([]byte("a"), nil))}, extra)
		if err := k.propose(t.Context(), command.RenewHistoryHold()); err != nil {
			t.Fatal(err)
		}
		for range k.node.State().Settings().GetHistoryRevisions()/extra + 1 {
			if _, err := k.node.ProposeAll(t.Context(), puts); err != nil {
				t.Fatal(err)
			}
		}
		for _, want := range []uint64{0, extra} {
			if time.Sleep(age * 3 / 4); k.node.State().Oldest() != want {
				t.Errorf("the history begins at %d, want %d", k.node.State().Oldest(), want)
			}
		}
	})
}
