package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// addressOf returns the memory of a key's newest record.
func (s *State) addressOf(key string) *byte {
	rec, _ := s.newest([]byte(key))
	return (*byte)(rec.data)
}

func TestNewStateSharesEqualRecords(t *testing.T) {
	build := func(value string) *State {
		return follow(t, New(), put("old", "1"), put("differs", value), put("updated", "1"), command.Compact(3), put("updated", "2"), put("created", "1"))
	}
	snapshot := snapshotOf(t, build("1"))
	for name, replace := range map[string]func(*State) (*State, error){
		"install": func(s *State) (*State, error) { return RestoreBeside(bytes.NewReader(snapshot), s) },
		"restore": func(s *State) (*State, error) { return follow(t, s, restoration(7, snapshot, 1<<20, false)...), nil },
	} {
		old := build("2") // with the same revisions
		next, err := replace(old)
		if err != nil {
			t.Fatal(err)
		}
		for key, want := range map[string]bool{"old": true, "updated": true, "created": true, "differs": false} {
			if got := next.addressOf(key) == old.addressOf(key); got != want {
				t.Errorf("%s: %s is shared: got %t, want %t", name, key, got, want)
			}
		}
		replaced := weak.Make(old)
		if runtime.GC(); replaced.Value() != nil {
			t.Errorf("%s: the new state keeps the old one alive", name)
		}
		runtime.KeepAlive(next)
	}
}

// withoutPast returns a state that keeps as few old versions as it can.
func withoutPast(t *testing.T) *State {
	t.Helper()
	return follow(t, New(), command.Configure(&pb.Settings{HistoryRevisions: new(uint64(1)), JournalBytes: new(uint64(0))}))
}

func numbered(i int) string { return fmt.Sprintf("key%04d", i) }

// overwrite writes keys in one revision.
func overwrite(t *testing.T, s *State, keys, size int) {
	t.Helper()
	var puts []*pb.Mutation
	for i := range keys {
		puts = append(puts, command.Put([]byte(numbered(i)), make([]byte, size)))
	}
	follow(t, s, command.Write(puts...))
}

// flushHistory makes the history drop its changes.
func flushHistory(t *testing.T, s *State) {
	t.Helper()
	for range 2 * blockChanges {
		follow(t, s, put("other", ""))
	}
}

func TestDrainFreesWhatItHasWritten(t *testing.T) {
	const keys, size, late = 128, 32 << 10, 120 // each key fills a block
	for _, test := range []struct {
		name      string
		inHistory bool
		changeAt  int // block
	}{
		{"changed before they are written", false, 1},
		{"changed after they are written", false, late},
		{"written as changes", true, 1},
	} {
		s := withoutPast(t)
		if overwrite(t, s, keys, size); !test.inHistory {
			flushHistory(t, s)
		}
		want, sn, blocks := snapshotOf(t, s), s.Snapshot(), 0
		// The pin shares its last block of the history with the changes of the first keys.
		written := weak.Make(s.addressOf(numbered(blockChanges + 5)))
		var got bytes.Buffer
		_, err := sn.Drain(writerFunc(func(b []byte) (int, error) {
			if blocks++; blocks == test.changeAt {
				overwrite(t, s, keys, 1)
				flushHistory(t, s)
			}
			if blocks == late {
				if runtime.GC(); written.Value() != nil {
					t.Errorf("%s: a version that was written is still in memory", test.name)
				}
			}
			return got.Write(b)
		}))
		if err != nil || blocks < late || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("%s: got %d blocks and %v, want the pinned state", test.name, blocks, err)
		}
		if _, err := sn.WriteTo(io.Discard); !errors.Is(err, ErrReleased) {
			t.Errorf("%s: after Drain: got %v, want %v", test.name, err, ErrReleased)
		}
		checkDropped(t, s)
	}
}

func TestLargePinIsUrgent(t *testing.T) {
	const keys, size = 20, 1 << 20
	for _, test := range []struct {
		name   string
		change func(*State)
		want   bool
	}{
		{"one busy key", func(s *State) {
			for range keys {
				overwrite(t, s, 1, size)
			}
		}, false},
		{"all keys overwritten", func(s *State) { overwrite(t, s, keys, 1) }, true},
		{"all keys deleted", func(s *State) { follow(t, s, command.Write(command.DeleteRange(nil, nil))) }, true},
		{"state replaced", func(s *State) { follow(t, s, restoration(7, snapshotOf(t, New()), size, false)...) }, true},
	} {
		s := withoutPast(t)
		s.bulkFrom = keys
		overwrite(t, s, keys, size)
		sn, view := s.Snapshot(), s.View()
		if test.change(s); s.Successor() == nil {
			flushHistory(t, s)
		}
		if sn.Urgent() != test.want || view.Urgent() != test.want {
			t.Errorf("%s: got %t for a snapshot and %t for a view, want %t", test.name, sn.Urgent(), view.Urgent(), test.want)
		}
	}
}

func liveHeap() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// The check before a restore relies on the footprint, and the quota counts only a part of each lease.
func TestFootprintCoversLeases(t *testing.T) {
	const leases, timer = 20_000, 100 // the leader's timer takes that many bytes, outside the state
	before, s := liveHeap(), withoutPast(t)
	var grants []*pb.Command
	for i := range leases {
		id := uint64(i)*7919%leases + 1<<40
		grants = append(grants, command.GrantLeaseWithID(id, time.Hour), command.Write(command.PutLeased([]byte(numbered(i)), nil, id)))
	}
	for _, r := range s.ApplyEntry(Entry{Index: s.index + 1, Term: s.term, Version: command.Version, Commands: grants}, nil) {
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	flushHistory(t, s)
	used := (liveHeap()-before)/leases + timer
	if got := float64(s.Footprint()) / leases; got < used {
		t.Errorf("got a footprint of %.0f bytes for a lease and its key, want at least the %.0f that they use", got, used)
	}
}
