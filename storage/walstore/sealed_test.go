package walstore

import (
	"bytes"
	"testing"

	"github.com/hashicorp/raft"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"

	"github.com/forkbikash/keyval/logstore"
)

// countingFS counts the bytes that are read from sealed segments.
type countingFS struct {
	types.VFS
	read *int
}

func (c countingFS) OpenReader(dir, name string) (types.ReadableFile, error) {
	f, err := c.VFS.OpenReader(dir, name)
	return countingFile{f, c.read}, err
}

type countingFile struct {
	types.ReadableFile
	read *int
}

func (c countingFile) ReadAt(b []byte, at int64) (int, error) {
	n, err := c.ReadableFile.ReadAt(b, at)
	*c.read += n
	return n, err
}

func TestSealedSegmentsAreReadSparingly(t *testing.T) {
	var logs []*raft.Log
	sizes := []int{1, 3 * minSegment, 100}
	for size := firstRead - 50; size < firstRead; size++ { // some frame ends where the first read does
		sizes = append(sizes, size)
	}
	for i, size := range append(sizes, maxPooled, 1) {
		logs = append(logs, &raft.Log{Index: uint64(i + 1), Term: 1, Data: bytes.Repeat([]byte{byte(i + 1)}, size)})
	}
	dir, read := t.TempDir(), 0
	s, err := openOn(walfs.New(), dir, logstore.Options{}, minSegment)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.StoreLogs(logs); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if s, err = openOn(countingFS{walfs.New(), &read}, dir, logstore.Options{}, minSegment); err != nil {
		t.Fatal(err)
	}
	defer s.Close() //nolint:errcheck // read-only

	got := make([]raft.Log, len(logs))
	for i, l := range logs {
		read = 0
		if err := s.GetLog(l.Index, &got[i]); err != nil {
			t.Fatal(err)
		}
		if read < len(l.Data) || read > len(l.Data)+firstRead+indexEntry {
			t.Errorf("read %d bytes for an entry of %d", read, len(l.Data))
		}
	}
	for i, l := range logs { // only now, since buffers are reused
		if got[i].Index != l.Index || !bytes.Equal(got[i].Data, l.Data) {
			t.Errorf("entry %d differs from what was stored", l.Index)
		}
	}
}
