// Package blockcache lets a snapshot take unchanged blocks from the previous one, instead of
// compressing them again.
package blockcache

import "io"

// Cache is an optional interface of the writer that a snapshot is written to. A wrapper of that
// writer should pass it on.
type Cache interface {
	// CachedBlock announces that the next write is the block whose uncompressed contents are raw. It
	// returns the intact block that an earlier snapshot wrote for the same contents, or nil. The
	// result is valid until that write, and must not be modified.
	CachedBlock(raw []byte) []byte
}

// Of returns the cache of w, or an empty one.
func Of(w io.Writer) Cache {
	if c, ok := w.(Cache); ok {
		return c
	}
	return empty{}
}

type empty struct{}

func (empty) CachedBlock([]byte) []byte { return nil }
