// Package buffer is a pool of buffers for building responses.
package buffer

import "sync"

// MaxPooled is the largest capacity of a buffer that is reused, so that a few large values do not
// pin much memory.
const MaxPooled = 64 << 10

var pool = sync.Pool{New: func() any { return new([]byte) }}

// Get returns an empty buffer.
func Get() *[]byte { return pool.Get().(*[]byte) }

// Put returns a buffer to the pool. The caller must not use it afterwards.
func Put(b *[]byte) {
	if cap(*b) <= MaxPooled {
		*b = (*b)[:0]
		pool.Put(b)
	}
}
