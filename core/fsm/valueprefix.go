package fsm

import "encoding/binary"

// usePrefix is like [Value.Use] for the first n bytes, and unpacks no more than those.
func (v Value) usePrefix(n int, f func([]byte)) {
	switch {
	case !v.Packed():
		f(bytesOf(v.data[:n]))
	case n == v.plain:
		v.Use(f)
	default:
		scratch, head := scratchBuffers.Get().(*[]byte), v.head()
		*scratch = appendUnpacked(append((*scratch)[:0], head...), bytesOf(v.data[hashBytes+len(head):]), n)
		f((*scratch)[:n])
		scratchBuffers.Put(scratch)
	}
}

// appendUnpacked appends the beginning of a valid s2 block to b, until b has n bytes. Package s2 decodes only
// whole blocks. Its README describes their format: a length, and then literals and copies of earlier output.
func appendUnpacked(b, block []byte, n int) []byte {
	const literal, shortCopy, mediumCopy = 0, 1, 2 // the low bits of a tag; 3 is a long copy
	_, at := binary.Uvarint(block)
	read := func(size int) (littleEndian int) {
		for i := range size {
			littleEndian |= int(block[at+i]) << (8 * i)
		}
		at += size
		return littleEndian
	}
	for offset := 0; len(b) < n; {
		tag := read(1)
		length := tag>>2 + 1
		switch tag & 3 {
		case literal:
			if length > 60 {
				length = read(length-60) + 1
			}
			b = append(b, block[at:at+min(length, n-len(b))]...)
			at += length
			continue
		case shortCopy:
			length = tag >> 2 & 7
			if given := tag>>5<<8 | read(1); given != 0 {
				offset = given
			} else if length > 4 { // it repeats the last offset, and has a length of one to three bytes
				length = read(length-4) + [...]int{4, 1 << 8, 1 << 16}[length-5]
			}
			length += 4
		case mediumCopy:
			offset = read(2)
		default:
			offset = read(4)
		}
		for from, end := len(b)-offset, min(len(b)+length, n); len(b) < end; { // a copy can overlap its source
			b = append(b, b[from:min(len(b), from+end-len(b))]...)
		}
	}
	return b
}
