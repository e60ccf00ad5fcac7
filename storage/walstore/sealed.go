package walstore

import (
	"encoding/binary"
	"slices"
	"sync"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// raft-wal reads 64 KiB for every entry. If the entry is larger, it allocates a buffer and reads it
// again (readFrame in its segment/reader.go). A starting node reads its log three times, so this
// file reads the sealed segments, and only the bytes needed.

const (
	// indexEntry is the size of a frame's offset in a segment's index.
	indexEntry = 4
	// frameLength is where a frame's header has the length of its payload.
	frameLength = 4
	// firstRead covers most entries, which then need no second read.
	firstRead = 2 << 10
	// maxPooled is the size of the largest buffer that is reused.
	maxPooled = 4 << 20
)

// filer is raft-wal's filer with its own reader for sealed segments.
type filer struct {
	*segment.Filer
	dir     string
	vfs     types.VFS
	buffers sync.Pool // of *[]byte, with at least firstRead bytes
}

func newFiler(dir string, vfs types.VFS) *filer {
	f := &filer{Filer: segment.NewFiler(dir, vfs), dir: dir, vfs: vfs}
	f.buffers.New = func() any { return new(make([]byte, firstRead)) }
	return f
}

// Open implements types.SegmentFiler.
func (f *filer) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	return f.openOn(&segmentFS{VFS: f.vfs}, info)
}

func (f *filer) openOn(fs *segmentFS, info types.SegmentInfo) (types.SegmentReader, error) {
	r, err := segment.NewFiler(f.dir, fs).Open(info)
	if err != nil {
		return nil, err
	}
	return &sealedReader{r, fs.file, info, &f.buffers}, nil
}

// segmentFS opens the file of one segment, and remembers it. Later readers share that file.
type segmentFS struct {
	types.VFS
	file types.ReadableFile
}

func (s *segmentFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := s.VFS.Create(dir, name, size)
	s.file = f
	return f, err
}

func (s *segmentFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := s.VFS.OpenWriter(dir, name)
	s.file = f
	return f, err
}

func (s *segmentFS) OpenReader(dir, name string) (_ types.ReadableFile, err error) {
	if s.file == nil {
		s.file, err = s.VFS.OpenReader(dir, name)
	}
	return s.file, err
}

// sealedReader reads a sealed segment. The embedded reader owns the file.
type sealedReader struct {
	types.SegmentReader
	file    types.ReadableFile
	info    types.SegmentInfo
	buffers *sync.Pool
}

// GetLog implements types.SegmentReader. It leaves missing and damaged entries to raft-wal, so the
// errors are the same.
func (r *sealedReader) GetLog(index uint64) (*types.PooledBuffer, error) {
	buf := r.buffers.Get().(*[]byte)
	release := func() {
		if cap(*buf) <= maxPooled {
			r.buffers.Put(buf)
		}
	}
	if payload, ok := r.read(index, buf); ok {
		return &types.PooledBuffer{Bs: payload, CloseFn: release}, nil
	}
	release()
	return r.SegmentReader.GetLog(index)
}

// read reads the payload of an entry's frame into buf, which it grows if necessary.
func (r *sealedReader) read(index uint64, buf *[]byte) (payload []byte, ok bool) {
	if r.info.IndexStart == 0 || index < r.info.MinIndex || index > r.info.MaxIndex {
		return nil, false
	}
	b := (*buf)[:firstRead]
	at := int64(r.info.IndexStart + (index-r.info.BaseIndex)*indexEntry)
	if n, _ := r.file.ReadAt(b[:indexEntry], at); n < indexEntry {
		return nil, false
	}
	at = int64(binary.LittleEndian.Uint32(b))
	n, _ := r.file.ReadAt(b, at) // the file may end sooner
	length := binary.LittleEndian.Uint32(b[frameLength:])
	if n < frameHeader || b[0] != segment.FrameEntry || length > segment.MaxEntrySize {
		return nil, false
	}
	end := frameHeader + int(length)
	if end > n {
		b = slices.Grow(b[:n], end-n)[:end]
		*buf = b
		if more, _ := r.file.ReadAt(b[n:], at+int64(n)); n+more < end {
			return nil, false
		}
	}
	return b[frameHeader:end], true
}
