package walstore

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"time"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// A segment is sealed in two steps: an index is written at its end, and then it is listed
// as sealed together with its successor. raft-wal does not handle a segment that has an
// index but is not listed as sealed: it opens the log and then rejects all appends. This
// can happen in two ways:
//
//   - The process dies between the two steps, while truncating the tail or just after the
//     append that filled the segment. The index then either belongs to acknowledged
//     entries or does not affect them.
//   - The write that contains the index is torn and was never acknowledged. raft-wal
//     drops its entries but still treats the index as valid.

// repairSeal repairs the newest segment of state and returns the segment list to use,
// which differs from state if the segment had to be listed as sealed.
func repairSeal(vfs types.VFS, dir string, state types.PersistentState) (types.PersistentState, error) {
	if len(state.Segments) == 0 {
		return state, nil
	}
	newest := state.Segments[len(state.Segments)-1]
	if !newest.SealTime.IsZero() {
		return state, nil
	}
	last, indexStart, err := recoverTail(vfs, dir, newest)
	if errors.Is(err, os.ErrNotExist) || (err == nil && indexStart == 0) {
		return state, nil
	}
	if err != nil {
		return state, err
	}
	beforeIndex := int64(indexStart) - frameHeader
	without, _, err := recoverTail(shortFS{vfs, beforeIndex}, dir, newest)
	if err != nil {
		return state, err
	}
	if without == last {
		// No entry depends on the data from the index on.
		return state, zeroFrom(vfs, dir, segment.FileName(newest), beforeIndex)
	}
	// The index was written together with entries, and raft-wal has verified that write's
	// checksum.
	return listSealed(state, last, indexStart), nil
}

// frameHeader is the size of the frame header that precedes an index.
const frameHeader = 8

// recoverTail runs raft-wal's recovery on the segment and returns its last index and the
// offset of its index block.
func recoverTail(vfs types.VFS, dir string, info types.SegmentInfo) (last, indexStart uint64, err error) {
	w, err := segment.NewFiler(dir, vfs).RecoverTail(info)
	if err != nil {
		return 0, 0, err
	}
	_, indexStart, err = w.Sealed()
	return w.LastIndex(), indexStart, errors.Join(err, w.Close())
}

// listSealed updates the segment list as raft-wal does when a segment is full.
func listSealed(state types.PersistentState, last, indexStart uint64) types.PersistentState {
	sealed := state.Segments[len(state.Segments)-1]
	next := types.SegmentInfo{
		ID:         state.NextSegmentID,
		BaseIndex:  last + 1,
		MinIndex:   last + 1,
		Codec:      sealed.Codec,
		CreateTime: time.Now(),
		SizeLimit:  sealed.SizeLimit,
	}
	sealed.SealTime, sealed.MaxIndex, sealed.IndexStart = time.Now(), last, indexStart
	segments := append([]types.SegmentInfo{}, state.Segments[:len(state.Segments)-1]...)
	return types.PersistentState{
		NextSegmentID: state.NextSegmentID + 1,
		Segments:      append(segments, sealed, next),
	}
}

// zeroFrom durably zeroes a file from off to its end.
func zeroFrom(vfs types.VFS, dir, name string, off int64) error {
	f, err := vfs.OpenWriter(dir, name)
	if err != nil {
		return err
	}
	if err := zeroSpan(f, off, math.MaxInt64); err != nil {
		return errors.Join(fmt.Errorf("zero the end of %s: %w", name, err), f.Close())
	}
	return errors.Join(f.Sync(), f.Close())
}

// zeroSpan zeroes f from off up to end, or to the end of the file if that comes first.
// It also writes what already reads as zeros, because those may have failed to sync.
func zeroSpan(f types.WritableFile, off, end int64) error {
	buf := make([]byte, 64<<10)
	for off < end {
		n, err := f.ReadAt(buf[:min(int64(len(buf)), end-off)], off)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		clear(buf)
		if _, err := f.WriteAt(buf[:n], off); err != nil {
			return err
		}
		off += int64(n)
		if errors.Is(err, io.EOF) {
			break
		}
	}
	return nil
}

// shortFS presents files as if they were truncated at end.
type shortFS struct {
	types.VFS
	end int64
}

func (s shortFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := s.VFS.OpenWriter(dir, name)
	if err != nil {
		return nil, err
	}
	return shortFile{f, s.end}, nil
}

type shortFile struct {
	types.WritableFile
	end int64
}

func (s shortFile) ReadAt(p []byte, off int64) (int, error) {
	if off >= s.end {
		return 0, io.EOF
	}
	if remaining := s.end - off; int64(len(p)) > remaining {
		n, err := s.WritableFile.ReadAt(p[:remaining], off)
		if err == nil {
			err = io.EOF
		}
		return n, err
	}
	return s.WritableFile.ReadAt(p, off)
}
