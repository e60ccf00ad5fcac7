package etcdsnap

import (
	"encoding/binary"
	"hash/fnv"
	"io"
	"slices"
)

// This file writes version 2 of bbolt's file format from sorted rows. The file begins with two meta
// pages and an empty freelist. Then come the B+ trees of the buckets, each with its leaves first, and
// last the tree that lists the buckets. Numbers are in the machine's byte order, as in bbolt.

const (
	boltMagic   = 0xED0CDAED
	boltVersion = 2

	pageSize    = 4096
	headerSize  = 16 // of a page
	elementSize = 16 // in a leaf or a branch

	freelistPage = 2
	firstPage    = 3

	// The kinds of page.
	kindBranch   = 0x01
	kindLeaf     = 0x02
	kindMeta     = 0x04
	kindFreelist = 0x10

	// bucketRow marks a row whose value locates another tree.
	bucketRow = 0x01

	// A leaf ends once it has leafSize bytes. It spans several pages, so that little is lost by
	// rounding up to whole ones. bbolt splits it when it changes.
	leafSize = 32 << 10
	// fanout is the most children of a branch. With the keys of revisions, they fill a page.
	fanout = 120
)

var native = binary.NativeEndian

// A bucket is a name, and a function that puts the bucket's rows in ascending order of their keys.
// put copies its arguments, and returns false if it needs no more rows.
type bucket struct {
	name string
	rows func(put func(key, value []byte) bool)
}

// layout is what the meta pages say about the pages after them.
type layout struct{ root, pages uint64 }

// head returns the first pages of a database.
func (l layout) head() []byte {
	b := make([]byte, firstPage*pageSize)
	for id := range uint64(freelistPage) {
		page := appendHeader(b[id*pageSize:][:0], id, kindMeta, 0, 1)
		for _, n := range []uint32{boltMagic, boltVersion, pageSize, 0} {
			page = native.AppendUint32(page, n)
		}
		for _, n := range []uint64{l.root, 0, freelistPage, l.pages, id} { // the last is the transaction
			page = native.AppendUint64(page, n)
		}
		sum := fnv.New64a()
		_, _ = sum.Write(page[headerSize:]) // never fails
		native.PutUint64(b[id*pageSize:][len(page):], sum.Sum64())
	}
	appendHeader(b[freelistPage*pageSize:][:0], freelistPage, kindFreelist, 0, 1)
	return b
}

func appendHeader(b []byte, id uint64, kind uint16, elements, pages int) []byte {
	b = native.AppendUint16(native.AppendUint64(b, id), kind)
	return native.AppendUint32(native.AppendUint16(b, uint16(elements)), uint32(pages-1))
}

// writeBuckets writes the pages that follow the head. The buckets must ascend by name.
func writeBuckets(to io.Writer, buckets []bucket) (layout, error) {
	w := &treeWriter{to: to, next: firstPage}
	roots := make([]uint64, len(buckets))
	for i, b := range buckets {
		roots[i] = w.tree(0, b.rows)
	}
	root := w.tree(bucketRow, func(put func(key, value []byte) bool) {
		for i, b := range buckets {
			put([]byte(b.name), native.AppendUint64(native.AppendUint64(nil, roots[i]), 0))
		}
	})
	return layout{root, w.next}, w.err
}

// treeWriter writes trees, one node at a time. After an error it writes nothing more.
type treeWriter struct {
	to   io.Writer
	next uint64 // the id of the next page
	err  error

	// The node that is being filled.
	elements []element
	data     []byte // its keys and values
	encoded  []byte
}

// element is a row of a leaf, or a child of a branch.
type element struct {
	keySize, valueSize int
	flags              uint32 // of a row
	page               uint64 // of a child
}

// child is a node that was written.
type child struct {
	firstKey []byte
	page     uint64
}

// tree writes a tree of rows with the given flags, and returns its root.
func (w *treeWriter) tree(flags uint32, rows func(put func(key, value []byte) bool)) (root uint64) {
	var level []child
	rows(func(key, value []byte) bool {
		w.add(key, value, element{flags: flags})
		if w.size() >= leafSize {
			level = append(level, w.flush(kindLeaf))
		}
		return w.err == nil
	})
	if len(w.elements) > 0 || len(level) == 0 {
		level = append(level, w.flush(kindLeaf))
	}
	for len(level) > 1 {
		level = w.branches(level)
	}
	return level[0].page
}

// branches writes the parents of nodes. They share the nodes evenly, because bbolt requires that
// each has at least two.
func (w *treeWriter) branches(nodes []child) []child {
	parents := make([]child, (len(nodes)+fanout-1)/fanout)
	for i := range parents {
		share := len(nodes) / (len(parents) - i)
		for _, c := range nodes[:share] {
			w.add(c.firstKey, nil, element{page: c.page})
		}
		parents[i], nodes = w.flush(kindBranch), nodes[share:]
	}
	return parents
}

func (w *treeWriter) add(key, value []byte, e element) {
	e.keySize, e.valueSize = len(key), len(value)
	w.elements = append(w.elements, e)
	w.data = append(append(w.data, key...), value...)
}

func (w *treeWriter) size() int { return headerSize + len(w.elements)*elementSize + len(w.data) }

// flush writes the node, and begins the next one.
func (w *treeWriter) flush(kind uint16) child {
	pages := (w.size() + pageSize - 1) / pageSize
	b := appendHeader(w.encoded[:0], w.next, kind, len(w.elements), pages)
	offset := len(w.elements) * elementSize // from an element to its key
	for _, e := range w.elements {
		if kind == kindLeaf {
			b = native.AppendUint32(native.AppendUint32(b, e.flags), uint32(offset))
			b = native.AppendUint32(native.AppendUint32(b, uint32(e.keySize)), uint32(e.valueSize))
		} else {
			b = native.AppendUint32(native.AppendUint32(b, uint32(offset)), uint32(e.keySize))
			b = native.AppendUint64(b, e.page)
		}
		offset += e.keySize + e.valueSize - elementSize
	}
	b = append(b, w.data...)
	b = append(b, make([]byte, pages*pageSize-len(b))...)
	if w.err == nil {
		_, w.err = w.to.Write(b)
	}
	written := child{page: w.next}
	if len(w.elements) > 0 {
		written.firstKey = slices.Clone(w.data[:w.elements[0].keySize])
	}
	w.next += uint64(pages)
	w.elements, w.data, w.encoded = w.elements[:0], w.data[:0], b
	return written
}
