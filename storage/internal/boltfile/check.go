// Package boltfile keeps a damaged bbolt file from crashing the process, and a failed write
// from damaging the file. bbolt has no checksums and trusts its pages. When it opens a file for
// writing, it scans all pages to find the free ones, on a goroutine whose panics cannot be recovered.
//
// So a store calls [Check] first and opens the file with NoFreelistSync, because a
// damaged freelist on disk would make bbolt overwrite live pages.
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

	"github.com/forkbikash/keyval/storage/internal/damage"
)

// minSize is that of the two meta pages, on a system with the smallest pages.
const minSize = 2 * 4096

// Check validates every page in use in an existing file, and returns an error that
// describes the damage or names a missing bucket. It wraps bbolt's errors.
func Check(path string, buckets ...string) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // the file may be shorter than its header claims
	var db *bbolt.DB
	defer func() {
		if p := recover(); p != nil {
			err = damage.Mark(fmt.Errorf("%s is damaged: %v", path, p))
		}
		if db != nil {
			err = errors.Join(err, db.Close())
		}
	}()
	// bbolt would take an empty file for a new one, and has no sentinel for a short one.
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() < minSize {
		return damage.Mark(fmt.Errorf("%s is damaged: it has only %d bytes", path, info.Size()))
	}
	readAhead(path)
	// A zero timeout would wait forever. In read-only mode, bbolt reads only the first
	// two pages.
	if db, err = bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Millisecond, ReadOnly: true}); err != nil {
		return err
	}
	return db.View(func(tx *bbolt.Tx) error {
		if err := checkPages(path, tx); err != nil {
			return damage.Mark(fmt.Errorf("%s is damaged: %w", path, err))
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
	// bbolt extends and syncs the file before it commits. It maps only what the file holds, so even
	// a missing free page would crash the process once it is reused.
	if file.Size() < tx.Size() {
		return fmt.Errorf("it has only %d of its %d bytes", file.Size(), tx.Size())
	}
	info := tx.DB().Info()
	mapped := *(*unsafe.Pointer)(unsafe.Pointer(&info.Data))
	p := pages{
		data: unsafe.Slice((*byte)(mapped), tx.Size()),
		size: uint64(info.PageSize),
	}
	p.used = make([]bool, uint64(len(p.data))/p.size)
	return p.bucket(uint64(tx.Cursor().Bucket().Root()))
}

// maxReadAhead bounds read-ahead, because a larger file may consist mostly of free pages.
const maxReadAhead = 1 << 30

// readAhead reads the file sequentially to warm the page cache. bbolt disables the
// kernel's read-ahead (madvise in its bolt_unix.go), yet a starting node needs most
// pages: after a power loss, a log with 1 MiB entries would be faulted in 4 KiB at a
// time.
func readAhead(path string) {
	f, err := os.Open(path)
	if err != nil {
		return // the next open reports the error
	}
	defer f.Close() //nolint:errcheck // it was only read
	_, _ = io.CopyBuffer(struct{ io.Writer }{io.Discard}, io.LimitReader(f, maxReadAhead), make([]byte, 1<<20))
}

// pages holds the pages of a file, which form nested trees: a bucket is a tree whose
// leaves map keys to values or to nested buckets. See bbolt's internal/common.
type pages struct {
	data []byte // file contents
	size uint64 // page size
	used []bool // pages already visited
}

const (
	headSize  = 16 // page header: id, flags, entry count and overflow count
	entrySize = 16 // entry header; the headers precede the keys and values

	branchPage = 1
	leafPage   = 2

	bucketEntry    = 1
	bucketHeadSize = 16
	maxKeySize     = math.MaxUint16
)

// order tracks the ordering constraint on a bucket's keys across pages.
type order struct {
	last  []byte // last key seen
	least []byte // lower bound for the next key
}

// key returns the key of an entry. value is the length of the value that follows the key.
func (o *order) key(entry []byte, at, length, value uint64) ([]byte, error) {
	if length > maxKeySize || at+length+value > uint64(len(entry)) {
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
	overflow := uint64(binary.NativeEndian.Uint32(p.data[id*p.size+12:]))
	if overflow >= count-id {
		return fmt.Errorf("page %d is longer than the file", id)
	}
	for i := id; i <= id+overflow; i++ {
		if p.used[i] {
			return fmt.Errorf("page %d is referenced twice", i)
		}
		p.used[i] = true
	}
	page := p.data[id*p.size : (id+overflow+1)*p.size]
	if binary.NativeEndian.Uint64(page) != id {
		return fmt.Errorf("page %d has the wrong page number", id)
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

// branch checks a branch entry and the page it points to. The entry slice extends to the
// end of its page.
func (p *pages) branch(entry []byte, o *order) error {
	at, length := uint64(binary.NativeEndian.Uint32(entry)), uint64(binary.NativeEndian.Uint32(entry[4:]))
	key, err := o.key(entry, at, length, 0)
	if err != nil {
		return err
	}
	o.least = key
	return p.page(binary.NativeEndian.Uint64(entry[8:]), o)
}

// leaf checks a leaf entry and, if it is a bucket, the bucket's contents.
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
	// A small bucket is stored inline in the value.
	if value < bucketHeadSize+headSize {
		return errLong
	}
	return p.entries(bucket[bucketHeadSize:], new(order))
}
