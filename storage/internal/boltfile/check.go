// Package boltfile keeps a damaged file of bbolt's from ending the process. bbolt has no
// checksums and believes its pages, and looks at all of them when it opens a file for
// writing, to learn which are free: on a goroutine of its own, whose panics nobody can
// catch.
//
// So a store calls [Check] first, and opens the file with NoFreelistSync: a list of
// free pages that was saved and is damaged has bbolt write over others.
package boltfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"runtime/debug"
	"time"
	"unsafe"

	"go.etcd.io/bbolt"
)

// Check looks at every page of an existing file that is in use, and says what is
// damaged or which of the buckets is missing. The errors of bbolt are wrapped.
func Check(path string, buckets ...string) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // the file may be shorter than it says
	var db *bbolt.DB
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%s is damaged: %v", path, p)
		}
		if db != nil {
			err = errors.Join(err, db.Close())
		}
	}()
	readAhead(path)
	// A timeout of zero would be for ever. For reading, bbolt looks at the first two pages.
	if db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Millisecond, ReadOnly: true}); err != nil {
		return err
	}
	return db.View(func(tx *bbolt.Tx) error {
		if err := checkPages(path, tx); err != nil {
			return fmt.Errorf("%s is damaged: %w", path, err)
		}
		for _, name := range buckets {
			if tx.Bucket([]byte(name)) == nil {
				return fmt.Errorf("%s is not a Raft log: it has no bucket %q", path, name)
			}
		}
		return nil
	})
}

func checkPages(path string, tx *bbolt.Tx) error {
	file, err := os.Stat(path)
	if err != nil {
		return err
	}
	info := tx.DB().Info()
	mapped := *(*unsafe.Pointer)(unsafe.Pointer(&info.Data)) //nolint:gosec // where bbolt has the file in memory
	p := pages{
		data: unsafe.Slice((*byte)(mapped), min(tx.Size(), file.Size())),
		size: uint64(info.PageSize),
	}
	p.used = make([]bool, uint64(len(p.data))/p.size)
	return p.bucket(uint64(tx.Cursor().Bucket().Root()))
}

// mostAhead bounds how much of a file is read ahead: of a longer one most may be free.
const mostAhead = 1 << 30

// readAhead has the kernel read the file into memory from front to back. bbolt forbids it
// to read more than the page that is asked for (madvise in its bolt_unix.go), and a node
// that starts needs most of them: of a log with entries of 1 MiB after a loss of power it
// would wait for each 4 KiB.
func readAhead(path string) {
	f, err := os.Open(path)
	if err != nil {
		return // who opens it next says why
	}
	defer f.Close() //nolint:errcheck // it was only read
	_, _ = io.CopyBuffer(struct{ io.Writer }{io.Discard}, io.LimitReader(f, mostAhead), make([]byte, 1<<20))
}

// pages are those of a file, which are trees in trees: a bucket is one, and its leaves
// have keys with values or with further buckets. See internal/common of bbolt.
type pages struct {
	data []byte // of the file
	size uint64 // of a page
	used []bool // pages that were seen
}

const (
	headSize  = 16 // of a page: its number, kind, entries and further pages
	entrySize = 16 // of an entry, in front of the keys and values

	branchPage = 1
	leafPage   = 2

	bucketEntry      = 1
	bucketHeadSize   = 16
	greatestKeyBytes = math.MaxUint16
)

// order is what the keys of a bucket must obey, from one page to the next.
type order struct {
	last  []byte // key that was seen
	least []byte // that the next key may be
}

// key returns the key of an entry, which has so many bytes of value behind it.
func (o *order) key(entry []byte, at, length, value uint64) ([]byte, error) {
	if length > greatestKeyBytes || at+length+value > uint64(len(entry)) {
		return nil, errLong
	}
	key := entry[at : at+length]
	if o.last != nil && bytes.Compare(o.last, key) >= 0 || bytes.Compare(o.least, key) > 0 {
		return nil, errOrder
	}
	return key, nil
}

func (p *pages) bucket(root uint64) error { return p.page(root, new(order)) }

func (p *pages) page(id uint64, o *order) error {
	count := uint64(len(p.used))
	if id < 2 || id >= count {
		return fmt.Errorf("it has no page %d", id)
	}
	further := uint64(binary.NativeEndian.Uint32(p.data[id*p.size+12:]))
	if further >= count-id {
		return fmt.Errorf("page %d is longer than the file", id)
	}
	for i := id; i <= id+further; i++ {
		if p.used[i] {
			return fmt.Errorf("page %d is in two places", i)
		}
		p.used[i] = true
	}
	page := p.data[id*p.size : (id+further+1)*p.size]
	if binary.NativeEndian.Uint64(page) != id {
		return fmt.Errorf("page %d is another's", id)
	}
	if err := p.entries(page, o); err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	return nil
}

func (p *pages) entries(page []byte, o *order) error {
	kind, count := binary.NativeEndian.Uint16(page[8:]), int(binary.NativeEndian.Uint16(page[10:]))
	if len(page) < headSize+count*entrySize || kind != branchPage && kind != leafPage {
		return errors.New("it has no entries")
	}
	for i := range count {
		entry := page[headSize+i*entrySize:]
		var err error
		if kind == branchPage {
			err = p.branch(entry, o)
		} else {
			err = p.leaf(entry, o)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

var (
	errLong  = errors.New("an entry is longer than its page")
	errOrder = errors.New("its keys are out of order")
)

// branch checks an entry that leads to a page, and that page. A slice that begins with an
// entry goes on to the end of its page.
func (p *pages) branch(entry []byte, o *order) error {
	at, length := uint64(binary.NativeEndian.Uint32(entry)), uint64(binary.NativeEndian.Uint32(entry[4:]))
	key, err := o.key(entry, at, length, 0)
	if err != nil {
		return err
	}
	o.least = key
	return p.page(binary.NativeEndian.Uint64(entry[8:]), o)
}

// leaf checks an entry with a value, and the bucket that it may be.
func (p *pages) leaf(entry []byte, o *order) error {
	at := uint64(binary.NativeEndian.Uint32(entry[4:]))
	length, value := uint64(binary.NativeEndian.Uint32(entry[8:])), uint64(binary.NativeEndian.Uint32(entry[12:]))
	key, err := o.key(entry, at, length, value)
	if err != nil {
		return err
	}
	o.last = key
	if binary.NativeEndian.Uint32(entry)&bucketEntry == 0 {
		return nil
	}
	bucket := entry[at+length : at+length+value]
	if value < bucketHeadSize {
		return errLong
	}
	if root := binary.NativeEndian.Uint64(bucket); root != 0 {
		return p.bucket(root)
	}
	// A small one lies in the value itself.
	if value < bucketHeadSize+headSize {
		return errLong
	}
	return p.entries(bucket[bucketHeadSize:], new(order))
}
