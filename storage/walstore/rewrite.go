package walstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// rewriteTail writes the newest segment's contents back to it, durably. Pages that a sync failed to
// write stay readable until a reboot, and no later sync writes them, so an append after them would
// follow a hole. Evicting them does not help: ext4 may then fail their reads until it is mounted again.
func rewriteTail(vfs types.VFS, dir string, state types.PersistentState) error {
	if len(state.Segments) == 0 {
		return nil
	}
	name := segment.FileName(state.Segments[len(state.Segments)-1])
	f, err := vfs.OpenWriter(dir, name)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := errors.Join(rewrite(f), f.Close()); err != nil {
		return fmt.Errorf("rewrite %s: %w", name, err)
	}
	return nil
}

// rewrite writes f's bytes back and syncs it. It leaves out the preallocated zeros at the end.
func rewrite(f types.WritableFile) error {
	buf, zeros := make([]byte, 64<<10), make([]byte, 64<<10)
	var end int64
	for off := int64(0); ; off += int64(len(buf)) {
		n, err := f.ReadAt(buf, off)
		if !bytes.Equal(buf[:n], zeros[:n]) {
			end = off + int64(len(bytes.TrimRight(buf[:n], "\x00")))
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
	}
	if _, err := io.CopyBuffer(io.NewOffsetWriter(f, 0), io.NewSectionReader(f, 0, end), buf); err != nil {
		return err
	}
	return f.Sync()
}
