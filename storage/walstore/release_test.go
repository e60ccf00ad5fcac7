package walstore

import (
	"bytes"
	"runtime"
	"testing"

	"github.com/hashicorp/raft"
	walfs "github.com/hashicorp/raft-wal/fs"

	"github.com/forkbikash/keyval/logstore"
)

func TestFullSegmentsKeepNoBuffers(t *testing.T) {
	const segments, size = 16, 1 << 20
	liveHeap := func() int64 {
		var m runtime.MemStats
		runtime.GC() // twice, to empty the pools
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	s, err := openOn(walfs.New(), t.TempDir(), logstore.Options{}, minSegment)
	if err != nil {
		t.Fatal(err)
	}
	data := func(index uint64) []byte { return bytes.Repeat([]byte{byte(index)}, size) }
	before := liveHeap()
	for index := uint64(1); index <= segments; index++ {
		if err := s.StoreLog(&raft.Log{Index: index, Term: 1, Data: data(index)}); err != nil {
			t.Fatal(err)
		}
	}
	if held := liveHeap() - before; held > segments*size/4 {
		t.Errorf("the store holds %d bytes after %d entries of %d bytes", held, segments, size)
	}
	for index := uint64(1); index <= segments; index++ {
		var l raft.Log
		if err := s.GetLog(index, &l); err != nil || !bytes.Equal(l.Data, data(index)) {
			t.Errorf("entry %d differs, or has the error %v", index, err)
		}
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
