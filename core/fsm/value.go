package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"weak"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/s2"
)

// Value is the immutable value of a key. The state keeps large values packed, that is, compressed. Passing
// one on is free, and reading its bytes unpacks it, so only the code that encodes an answer should do that.
//
// Packing is local to a process. Sizes, hashes, results and snapshots are those of the plain value.
type Value struct {
	_ [0]func() // == would compare the representations
	// data is the plain value. For a packed one, it is the hash, the head, and the rest as an s2 block.
	data  string
	plain int // length of a packed value, or 0
}

const (
	// minPacked is the length of the shortest value that is packed. Shorter ones hardly compress.
	minPacked = 512
	// packSample is how much of a long value is tried first, so that one that does not compress costs little.
	packSample = 8 << 10
	// minShared is the length from which the readers of a packed value share one plain copy.
	minShared = 4 << 10
	hashBytes = 8
	// headBytes of a value stay plain. They decide most comparisons, which transactions make under the lock.
	headBytes = 32
)

// packAll makes the state pack every value that is not empty. Only tests set it.
var packAll bool

// ValueOf returns b as a value. The caller must not change b afterwards.
func ValueOf(b []byte) Value { return Value{data: stringOf(b)} }

// Len returns the length of the value.
func (v Value) Len() int {
	if v.Packed() {
		return v.plain
	}
	return len(v.data)
}

// Packed reports whether [Value.Bytes] needs memory. Otherwise it returns the state's own.
func (v Value) Packed() bool { return v.plain != 0 }

// Bytes returns the value, which must not be modified.
func (v Value) Bytes() []byte {
	switch {
	case !v.Packed():
		return bytesOf(v.data)
	case v.plain < minShared:
		return v.AppendTo(nil)
	}
	return recentlyUnpacked.copyOf(v)()
}

// String returns the value as a string.
func (v Value) String() string { return stringOf(v.Bytes()) }

// AppendTo appends the value to b.
func (v Value) AppendTo(b []byte) []byte {
	if !v.Packed() {
		return append(b, v.data...)
	}
	end, head := len(b)+v.plain, v.head()
	b = append(slices.Grow(b, v.plain), head...)
	if _, err := s2.Decode(b[len(b):end], bytesOf(v.data[hashBytes+len(head):])); err != nil {
		panic("fsm: a value was damaged in memory: " + err.Error())
	}
	return b[:end]
}

// head returns up to headBytes of the value.
func (v Value) head() string {
	if v.Packed() {
		return v.data[hashBytes:][:min(v.plain, headBytes)]
	}
	return v.data[:min(len(v.data), headBytes)]
}

var scratchBuffers = sync.Pool{New: func() any { return new([]byte) }}

// Use calls f with the value, which f must neither modify nor keep. Unlike [Value.Bytes], it leaves no garbage.
func (v Value) Use(f func([]byte)) {
	if !v.Packed() {
		f(bytesOf(v.data))
		return
	}
	scratch := scratchBuffers.Get().(*[]byte)
	*scratch = v.AppendTo((*scratch)[:0])
	f(*scratch)
	scratchBuffers.Put(scratch)
}

// Compare orders values like [bytes.Compare]. It unpacks ever longer prefixes, so its cost depends on where
// they first differ.
func (v Value) Compare(w Value) (order int) {
	if !v.Packed() && !w.Packed() {
		return strings.Compare(v.data, w.data)
	}
	order, _ = v.comparePrefixes(w)
	return order
}

// comparePrefixes also returns the length of the prefixes that decided. That does not depend on whether the
// values are packed. It counts toward a transaction's limit, so changing it needs a new format.
func (v Value) comparePrefixes(w Value) (order, n int) {
	order, n = strings.Compare(v.head(), w.head()), headBytes
	for shorter := min(v.Len(), w.Len()); order == 0 && n < shorter; {
		n = min(4*n, shorter)
		v.usePrefix(n, func(a []byte) { w.usePrefix(n, func(b []byte) { order = bytes.Compare(a, b) }) })
	}
	return cmp.Or(order, cmp.Compare(v.Len(), w.Len())), n
}

// Equal reports whether v and w have the same bytes.
func (v Value) Equal(w Value) bool {
	switch {
	case v.Len() != w.Len():
		return false
	case v.plain == w.plain && v.data == w.data:
		return true
	}
	return (v.Packed() || w.Packed()) && v.hash() == w.hash() && v.Compare(w) == 0
}

// hash returns the hash of the plain value.
func (v Value) hash() uint64 {
	if v.Packed() {
		return binary.LittleEndian.Uint64(bytesOf(v.data))
	}
	return xxhash.Sum64String(v.data)
}

// pack compresses a plain value into scratch. It reports false unless that saves a quarter.
func (v Value) pack(scratch *[]byte) (_ Value, ok bool) {
	compress := func(s string) (saves bool) {
		head := Value{data: s}.head()
		b := slices.Grow((*scratch)[:0], hashBytes+headBytes+s2.MaxEncodedLen(len(s)))[:hashBytes]
		b = append(b, head...)
		//nolint:staticcheck // its successor, MinLZ, takes only 8 MiB, and a value can be larger
		*scratch = b[:len(b)+len(s2.Encode(b[len(b):cap(b)], bytesOf(s[len(head):])))]
		return len(*scratch) <= len(s)/4*3 || packAll
	}
	if middle := len(v.data) / 2; middle >= 4*packSample && !compress(v.data[middle:middle+packSample]) || !compress(v.data) {
		return v, false
	}
	binary.LittleEndian.PutUint64(*scratch, v.hash())
	return Value{data: stringOf(*scratch), plain: len(v.data)}, true
}

// unpackedValues lets the watchers and other readers of a value share one plain copy. It holds the copies
// weakly, so it takes no memory that a collection could free.
type unpackedValues struct {
	mu    sync.Mutex
	slots [256]weak.Pointer[unpackedValue]
}

type unpackedValue struct {
	packed string
	plain  func() []byte
}

var recentlyUnpacked unpackedValues

// copyOf returns a function that unpacks v, or waits for the reader that is doing so.
func (u *unpackedValues) copyOf(v Value) func() []byte {
	u.mu.Lock()
	defer u.mu.Unlock()
	slot := &u.slots[v.hash()%uint64(len(u.slots))]
	shared := slot.Value()
	if shared == nil || shared.packed != v.data {
		shared = &unpackedValue{v.data, sync.OnceValue(func() []byte { return v.AppendTo(nil) })}
		*slot = weak.Make(shared)
	}
	return shared.plain
}
