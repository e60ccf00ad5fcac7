// Package pooled provides buffers that share their memory, so that thousands of idle watches hold none, and busy
// ones make no garbage.
package pooled

import (
	"math/bits"
	"sync"
)

// pools[i] has slices with a capacity of 1<<i, so that a small buffer never takes a large one's memory.
var pools [bits.UintSize]sync.Pool

// A Buffer holds bytes until it is released. Its zero value is empty. It need not be released.
type Buffer struct{ bytes *[]byte }

// Bytes returns the contents, which are valid until b changes.
func (b *Buffer) Bytes() []byte {
	if b.bytes == nil {
		return nil
	}
	return *b.bytes
}

// Grow makes room for n more bytes.
func (b *Buffer) Grow(n int) {
	old := b.Bytes()
	if size := len(old) + n; size > cap(old) {
		class := bits.Len(uint(size - 1))
		larger, ok := pools[class].Get().(*[]byte)
		if !ok {
			larger = new(make([]byte, 1<<class))
		}
		*larger = append((*larger)[:0], old...)
		b.Release()
		b.bytes = larger
	}
}

// Extend adds n bytes with unspecified contents, and returns them.
func (b *Buffer) Extend(n int) []byte {
	if n == 0 {
		return nil
	}
	b.Grow(n)
	old := len(*b.bytes)
	*b.bytes = (*b.bytes)[:old+n]
	return (*b.bytes)[old:]
}

// Append adds p.
func (b *Buffer) Append(p []byte) { copy(b.Extend(len(p)), p) }

// Release empties b, and lets other buffers use its memory.
func (b *Buffer) Release() {
	if b.bytes != nil {
		pools[bits.Len(uint(cap(*b.bytes)-1))].Put(b.bytes)
		b.bytes = nil
	}
}
