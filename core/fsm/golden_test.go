package fsm

import (
	"cmp"
	"encoding/binary"
	"os"
	"testing"

	"github.com/forkbikash/keyval/core/command"
)

// Earlier releases wrote the files in testdata: a log, and a snapshot at its middle. The log of version
// 1 has all kinds of commands. That of version 8 has reverts, restores, leases and wrong clocks.
func TestFilesOfEarlierReleases(t *testing.T) {
	replay(t, "testdata/version1", Summary{Index: 400, Term: 1, Revision: 391, Keys: 27, Checksum: 11586807157502349481})
	replay(t, "testdata/version8", Summary{Index: 600, Term: 1, Revision: 490, Keys: 6, Checksum: 0xf41b46b5c596bc16})
}

// replay checks that the files in dir lead to the same state as in their release.
func replay(t *testing.T, dir string, want Summary) {
	t.Helper()
	log, err := os.ReadFile(dir + "/log")
	if err != nil {
		t.Fatal(err)
	}
	snapshot, err := os.Open(dir + "/snapshot")
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Close() //nolint:errcheck // read-only
	middle, err := Restore(snapshot)
	if err != nil {
		t.Fatal(err)
	}
	all, decoder := New(), new(command.Decoder)
	for index := uint64(1); len(log) > 0; index++ {
		size, n := binary.Uvarint(log)
		entry := log[n : n+int(size)]
		log = log[n+int(size):]
		commands, err := decoder.Decode(entry)
		if err != nil {
			t.Fatalf("entry %d: %v", index, err)
		}
		e := Entry{Index: index, Term: 1, Version: command.VersionOf(entry), Time: decoder.Time(), Commands: commands}
		all.ApplyEntry(e, nil)
		if at, _ := middle.Index(); at+1 == index {
			middle.ApplyEntry(e, nil)
		}
		all, middle = cmp.Or(all.Successor(), all), cmp.Or(middle.Successor(), middle)
	}
	for from, s := range map[string]*State{"the log": all, "the snapshot": middle, "a snapshot of today": restored(t, all)} {
		if got := s.Summary(); got != want {
			t.Errorf("%s: from %s it is %+v, want %+v", dir, from, got, want)
		}
	}
}
