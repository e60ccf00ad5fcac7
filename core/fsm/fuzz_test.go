package fsm

import (
	"bytes"
	"errors"
	"testing"
)

// FuzzRestore feeds the input unchanged, and again as the contents of a block with a valid
// checksum, which random bytes would not have.
func FuzzRestore(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte(snapshotMagic))
	f.Add(snapshotOf(f, New()))
	f.Add(snapshotOf(f, smallState(f)))
	f.Add(appendKey(nil, newRecord([]byte("key"), fields{create: 1, mod: 1, version: 1, value: ValueOf([]byte("value"))})))
	f.Fuzz(func(t *testing.T, b []byte) {
		restoreAny(t, b)
		var framed bytes.Buffer
		w, err := newBlockWriter(&framed)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(w.start(version1), w.payload(blockSnapshotHeader, b)); err != nil {
			t.Fatal(err)
		}
		restoreAny(t, framed.Bytes())
		sn := New().Snapshot()
		defer sn.Release()
		header := sn.header(sn.summary())
		for kind, oldest := range map[byte]uint64{blockKeys: 1 << 20, blockChangeLog: 0, blockOthers: 1 << 20} {
			framed.Reset()
			header.Revision, header.OldestRevision, header.LastId = 1<<20, oldest, 100
			if err := errors.Join(w.start(version1), w.message(blockSnapshotHeader, header), w.payload(kind, b)); err != nil {
				t.Fatal(err)
			}
			restoreAny(t, framed.Bytes())
		}
	})
}

func restoreAny(t *testing.T, b []byte) {
	t.Helper()
	s, err := Restore(bytes.NewReader(b))
	if err != nil {
		if s != nil || !errors.Is(err, ErrSnapshot) && !errors.Is(err, ErrSnapshotVersion) {
			t.Fatalf("Restore gave %v, %v", s, err)
		}
		return
	}
	checkInside(t, s)
	if got := restored(t, s).Summary(); got != s.Summary() {
		t.Fatalf("restored %+v, and from its own snapshot %+v", s.Summary(), got)
	}
}
