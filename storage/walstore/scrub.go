package walstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/forkbikash/keyval/logstore"
)

// raft-wal keeps a segment until all its entries are deleted. It reads a sealed segment only through
// the index at its end, so the deleted entries in one can be overwritten, and a crash meanwhile does
// no harm. The newest segment is scanned and checksummed at each start, so it is sealed first.

var _ logstore.Scrubber = (*Store)(nil)

// fileHeader is the size of the header at the start of a segment.
const fileHeader = 32

// Scrub overwrites deleted entries with zeros. Other calls wait only while the log is reopened,
// since raft-wal has no method that seals a segment. If there is no space for the next segment, the
// store continues as it would after a restart.
func (s *Store) Scrub() error {
	var segments []types.SegmentInfo
	var sealErr, removeErr error
	err := s.gate.Reopen(func() error {
		if err := s.wal.Close(); err != nil {
			return err
		}
		meta := &metaStore{vfs: s.vfs, seal: true}
		w, err := s.open(meta)
		if sealErr = err; sealErr != nil {
			w, err = s.open(&metaStore{vfs: s.vfs})
		}
		if err == nil {
			s.wal, segments = w, meta.sealed
		}
		if err == nil && sealErr == nil {
			removeErr = s.removeUnlisted(segments)
		}
		return err
	})
	if err := errors.Join(sealErr, removeErr, err); err != nil {
		return err
	}
	if err := s.gate.EnterWrite(); err != nil {
		return err
	}
	defer s.gate.Leave()
	for _, info := range segments {
		// A segment may be deleted meanwhile, but its deleted entries never return.
		if err := scrubSegment(s.vfs, s.dir, info); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("erase deleted entries in %s: %w", segment.FileName(info), err)
		}
	}
	return nil
}

// removeUnlisted removes the files of segments that are no longer part of the log. raft-wal tries that
// too, but only logs a failure. No call may be in progress.
func (s *Store) removeUnlisted(sealed []types.SegmentInfo) error {
	filer := segment.NewFiler(s.dir, s.vfs)
	files, err := filer.List()
	if err != nil || len(files) == 0 {
		return err
	}
	delete(files, slices.Max(slices.Collect(maps.Keys(files)))) // the newest segment has the highest id
	for _, info := range sealed {
		delete(files, info.ID)
	}
	for id, baseIndex := range files {
		if err := filer.Delete(baseIndex, id); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("remove a segment of deleted entries: %w", err)
		}
	}
	return nil
}

// sealTail seals the newest segment of state, and returns the list with its successor. A segment
// without entries is zeroed instead, because it may hold a torn write.
func sealTail(vfs types.VFS, dir string, state types.PersistentState) (types.PersistentState, error) {
	if len(state.Segments) == 0 {
		return state, nil
	}
	newest := state.Segments[len(state.Segments)-1]
	w, err := segment.NewFiler(dir, vfs).RecoverTail(newest)
	if errors.Is(err, os.ErrNotExist) {
		return state, nil
	}
	if err != nil {
		return state, err
	}
	last := w.LastIndex()
	if last == 0 {
		return state, errors.Join(w.Close(), zeroFrom(vfs, dir, segment.FileName(newest), 0))
	}
	indexStart, err := w.ForceSeal()
	if err := errors.Join(err, w.Close()); err != nil {
		return state, err
	}
	return listSealed(state, last, indexStart), nil
}

// scrubSegment durably zeroes the parts of a sealed segment that no entry of the log is in.
func scrubSegment(vfs types.VFS, dir string, info types.SegmentInfo) error {
	f, err := vfs.OpenWriter(dir, segment.FileName(info))
	if err != nil {
		return err
	}
	unused, err := unusedSpans(f, info)
	for _, span := range unused {
		err = errors.Join(err, zeroSpan(f, span[0], span[1]))
	}
	return errors.Join(err, f.Sync(), f.Close())
}

var errIndex = fmt.Errorf("%w: the segment's index is invalid", types.ErrCorrupt)

// unusedSpans returns the offsets at which these begin and end: the entries deleted from the head,
// what a torn write left after the index, and the entries deleted from the tail.
func unusedSpans(f types.ReadableFile, info types.SegmentInfo) ([][2]int64, error) {
	indexFrame := int64(info.IndexStart) - frameHeader
	size, err := frameSize(f, indexFrame, segment.FrameIndex)
	if err != nil {
		return nil, err
	}
	first, last := int64(info.MinIndex-info.BaseIndex), int64(info.MaxIndex-info.BaseIndex)
	if first > last || indexEntry*last >= size || size > indexFrame {
		return nil, errIndex
	}
	index := make([]byte, size)
	if _, err := f.ReadAt(index, indexFrame+frameHeader); err != nil {
		return nil, err
	}
	offset := func(i int64) int64 { return int64(binary.LittleEndian.Uint32(index[indexEntry*i:])) }
	for i := first; i < last; i++ { // the index has no checksum, and damage must not spread
		if offset(i) >= offset(i+1) {
			return nil, errIndex
		}
	}
	if _, err := frameSize(f, offset(first), segment.FrameEntry); err != nil {
		return nil, err
	}
	lastSize, err := frameSize(f, offset(last), segment.FrameEntry)
	if err != nil {
		return nil, err
	}
	commitFrame := indexFrame + frameHeader + (size+7)&^7 // frames are padded to 8 bytes
	unused := [][2]int64{{fileHeader, offset(first)}, {commitFrame + frameHeader, math.MaxInt64}}
	if indexEntry*(last+1) < size {
		unused = append(unused, [2]int64{offset(last) + frameHeader + lastSize, indexFrame})
	}
	return unused, nil
}

// frameSize returns the size of the payload of the frame at off, which must have the given type.
func frameSize(f types.ReadableFile, off int64, typ uint8) (int64, error) {
	var header [frameHeader]byte
	if _, err := f.ReadAt(header[:], off); err != nil {
		return 0, err
	}
	if header[0] != typ {
		return 0, errIndex
	}
	return int64(binary.LittleEndian.Uint32(header[frameLength:])), nil
}
