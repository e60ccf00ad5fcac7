package fsm

import (
	"bytes"
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

func TestHistoryLimits(t *testing.T) {
	const mib = 1 << 20
	compact := command.Compact(1)
	set := command.Configure
	for _, test := range []struct {
		name             string
		commands         []*pb.Command
		revisions, bytes uint64
	}{
		{"no compaction", nil, 100_000, 64 * mib},
		{"a compaction", []*pb.Command{compact}, 0, 1024 * mib},
		{"one with nothing to discard", []*pb.Command{command.CompactLossless(1)}, 0, 1024 * mib},
		{"one of a future revision", []*pb.Command{command.Compact(9)}, 100_000, 64 * mib},
		{"one of a compacted revision", []*pb.Command{compact, command.ReleaseHistoryHold(1), compact}, 0, 1024 * mib},
		{"released", []*pb.Command{compact, command.ReleaseHistoryHold(1)}, 100_000, 64 * mib},
		{"renewed before the release", []*pb.Command{compact, put("a", "2"), command.Compact(2), command.ReleaseHistoryHold(1)}, 0, 1024 * mib},
		{"revisions set to the default", []*pb.Command{compact, set(&pb.Settings{HistoryRevisions: proto.Uint64(100_000)})}, 100_000, 1024 * mib},
		{"bytes set to the default", []*pb.Command{compact, set(&pb.Settings{HistoryBytes: proto.Uint64(64 * mib)})}, 0, 64 * mib},
		{"bytes set above the cap", []*pb.Command{compact, command.CapHistoryHold(mib), set(&pb.Settings{HistoryBytes: proto.Uint64(4096 * mib)})}, 0, 4096 * mib},
		{"a large quota", []*pb.Command{compact, set(&pb.Settings{QuotaBytes: proto.Uint64(16384 * mib)})}, 0, 4096 * mib},
		{"a small quota", []*pb.Command{compact, set(&pb.Settings{QuotaBytes: proto.Uint64(mib)})}, 0, 64 * mib},
		{"no quota", []*pb.Command{compact, set(&pb.Settings{QuotaBytes: proto.Uint64(0)})}, 0, 1024 * mib},
		{"capped", []*pb.Command{command.CapHistoryHold(200 * mib), compact}, 0, 200 * mib},
		{"capped below the default", []*pb.Command{compact, command.CapHistoryHold(1)}, 0, 64 * mib},
	} {
		s := follow(t, New(), put("a", "1"))
		applyIn(s, version7, test.commands...)
		if got := s.HistoryLimits(); got.Revisions != test.revisions || got.Bytes != test.bytes {
			t.Errorf("%s: got %+v, want %d revisions and %d bytes", test.name, got, test.revisions, test.bytes)
		}
		if got, want := restored(t, s).HistoryLimits(), s.HistoryLimits(); got != want {
			t.Errorf("%s: got %+v from a snapshot, want %+v", test.name, got, want)
		}
	}
}

// The history follows the limits in effect: the default, the budget, the cap, and the default again.
func TestHeldHistoryStaysWithinItsLimit(t *testing.T) {
	const mib = 1 << 20
	s := follow(t, New(), command.Configure(&pb.Settings{QuotaBytes: proto.Uint64(4 * 80 * mib)}))
	write := command.Write(command.Put([]byte("a"), make([]byte, mib-1024)))
	for _, step := range []struct {
		name   string
		c      *pb.Command
		writes int
		want   uint64
	}{
		{"default", command.Noop(), 70, 64},
		{"held", command.RenewHistoryHold(), 20, 80},
		{"capped", command.CapHistoryHold(70 * mib), 0, 70},
		{"released", command.ReleaseHistoryHold(70), 0, 64},
	} {
		follow(t, s, step.c)
		for range step.writes {
			follow(t, s, write)
		}
		if got := s.Revision() - s.Oldest(); got != step.want {
			t.Errorf("%s: got %d revisions of 1 MiB, want %d", step.name, got, step.want)
		}
	}
}

// HeldBytes predicts what a release discards, and a backup remains valid without it.
func TestShrinkHistory(t *testing.T) {
	const mib = 1 << 20
	write := command.Write(command.Put([]byte("a"), make([]byte, mib-1024)))
	s := follow(t, New(), command.RenewHistoryHold())
	for i := range 70 {
		if follow(t, s, write); i == 60 && s.HeldBytes() != 0 {
			t.Fatalf("within the usual limits: got %d held bytes, want none", s.HeldBytes())
		}
	}
	backup, want := snapshotOf(t, s), s.HistorySize()-s.HeldBytes()
	if follow(t, s, command.ReleaseHistoryHold(0)); s.HistorySize() != want || s.Oldest() == 0 {
		t.Errorf("after a release: got %d bytes from revision %d, want %d", s.HistorySize(), s.Oldest(), want)
	}
	if d, err := Describe(bytes.NewReader(backup)); err != nil || !d.HistoryHeld {
		t.Errorf("got HistoryHeld %t, %v, want true", d.HistoryHeld, err)
	}
	s, err := Restore(bytes.NewReader(backup))
	if err != nil || !s.ShrinkHistory() {
		t.Fatalf("the backup has no held history: %v", err)
	}
	if s, err = Restore(bytes.NewReader(snapshotOf(t, s))); err != nil || s.HistorySize() != want {
		t.Fatalf("the smaller backup: %v, or its history does not have %d bytes", err, want)
	}
	for _, keepsJournal := range []bool{true, false} {
		if !s.ShrinkHistory() {
			t.Fatal("got nothing to discard")
		}
		if s, err = Restore(bytes.NewReader(snapshotOf(t, s))); err != nil {
			t.Fatal(err)
		}
		if s.HistorySize() > mib || (s.JournalSize() > 0) != keepsJournal {
			t.Errorf("got %d bytes of history and %d of journal, want one revision, and a journal: %t", s.HistorySize(), s.JournalSize(), keepsJournal)
		}
	}
	if s.ShrinkHistory() {
		t.Error("without a history: got something to discard")
	}
}

// Members of an older release must agree with this one until all are upgraded. The checksum is
// that of the last build that wrote version 6.
func TestNoHoldBeforeVersion7(t *testing.T) {
	s := New()
	applyIn(s, version6, put("a", "1"), put("a", "2"), command.Compact(1), command.Compact(1))
	if r := applyIn(s, version6, command.RenewHistoryHold())[0]; !errors.Is(r.Err, ErrMinVersion) {
		t.Errorf("got %v, want %v", r.Err, ErrMinVersion)
	}
	if got, want := restored(t, s).Summary().Checksum, uint64(15229885407409199242); got != want {
		t.Errorf("got checksum %d, want %d", got, want)
	}
	applyIn(s, version7, command.Noop())
	if got := s.HistoryLimits(); got != New().HistoryLimits() {
		t.Errorf("got %+v after the upgrade, want the defaults", got)
	}
}

func TestChecksumCoversTheHold(t *testing.T) {
	s, seen := follow(t, New(), put("a", "1")), map[uint64]bool{}
	for _, c := range []*pb.Command{command.Noop(), command.RenewHistoryHold(), command.ReleaseHistoryHold(1), command.CapHistoryHold(1)} {
		sum := follow(t, s, c).Summary().Checksum
		if seen[sum] {
			t.Errorf("%v did not change the checksum", c)
		}
		seen[sum] = true
	}
}

// The running cluster's clients decide whether the history is held, not those of the backup.
func TestRestoreKeepsTheRunningHold(t *testing.T) {
	state := func(held bool) *State {
		s := follow(t, New(), put("a", "1"))
		if held {
			follow(t, s, command.Compact(1), command.CapHistoryHold(100<<20))
		}
		return s
	}
	for _, held := range []bool{false, true} {
		running := state(held)
		want := running.HistoryLimits()
		want.Renewed = 0
		after := follow(t, running, restoration(1, snapshotOf(t, state(!held)), 1<<20, false)...)
		if got := after.HistoryLimits(); after == running || got != want {
			t.Errorf("held %t: got %+v, want %+v", held, got, want)
		}
	}
}
