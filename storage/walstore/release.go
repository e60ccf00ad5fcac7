package walstore

import (
	"sync/atomic"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// Create implements types.SegmentFiler.
func (f *filer) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	return f.newWriter(info, (*segment.Filer).Create)
}

// RecoverTail implements types.SegmentFiler.
func (f *filer) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	return f.newWriter(info, (*segment.Filer).RecoverTail)
}

func (f *filer) newWriter(info types.SegmentInfo, open func(*segment.Filer, types.SegmentInfo) (types.SegmentWriter, error)) (types.SegmentWriter, error) {
	fs := &segmentFS{VFS: f.vfs}
	w, err := open(segment.NewFiler(f.dir, fs), info)
	if err != nil {
		return nil, err
	}
	r := &releasingWriter{filer: f, fs: fs, info: info}
	r.current.Store(&w)
	return r, nil
}

// releasingWriter drops raft-wal's writer once its segment is sealed. raft-wal would go on reading through
// it, and so keep a buffer of up to twice the segment's largest batch until the segment is deleted.
type releasingWriter struct {
	filer   *filer
	fs      *segmentFS
	info    types.SegmentInfo
	current atomic.Pointer[types.SegmentWriter]
}

func (r *releasingWriter) writer() types.SegmentWriter { return *r.current.Load() }

func (r *releasingWriter) Append(entries []types.LogEntry) error {
	err := r.writer().Append(entries)
	if err == nil {
		r.release()
	}
	return err
}

func (r *releasingWriter) ForceSeal() (indexStart uint64, err error) {
	if indexStart, err = r.writer().ForceSeal(); err == nil {
		r.release()
	}
	return indexStart, err
}

// release replaces a sealed writer with a reader of the same file. If that fails, the writer still serves.
func (r *releasingWriter) release() {
	w := r.writer()
	if sealed, indexStart, _ := w.Sealed(); sealed {
		info := r.info
		info.IndexStart, info.MaxIndex = indexStart, w.LastIndex()
		if reader, err := r.filer.openOn(r.fs, info); err == nil {
			r.current.Store(new(types.SegmentWriter(fullSegment{reader, info})))
		}
	}
}

func (r *releasingWriter) GetLog(i uint64) (*types.PooledBuffer, error) { return r.writer().GetLog(i) }

func (r *releasingWriter) Sealed() (bool, uint64, error) { return r.writer().Sealed() }

func (r *releasingWriter) LastIndex() uint64 { return r.writer().LastIndex() }

func (r *releasingWriter) Close() error { return r.writer().Close() }

// fullSegment answers for the writer of a sealed segment.
type fullSegment struct {
	types.SegmentReader
	info types.SegmentInfo
}

func (fullSegment) Append([]types.LogEntry) error   { return types.ErrSealed }
func (s fullSegment) Sealed() (bool, uint64, error) { return true, s.info.IndexStart, nil }
func (s fullSegment) ForceSeal() (uint64, error)    { return s.info.IndexStart, nil }
func (s fullSegment) LastIndex() uint64             { return s.info.MaxIndex }
