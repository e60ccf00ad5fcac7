// Package buffer has buffers in which answers are built, and which are used again.
package buffer

import "sync"

// MostKept is how large a buffer may get and still be used again: a few large values must
// not pin much memory.
const MostKept = 64 << 10

var pool = sync.Pool{New: func() any { return new([]byte) }}

// Get returns an empty buffer.
func Get() *[]byte { return pool.Get().(*[]byte) }

// Put gives a buffer back. Nobody may use it any more.
func Put(b *[]byte) {
	if cap(*b) <= MostKept {
		*b = (*b)[:0]
		pool.Put(b)
	}
}
