package fsm

import (
	"fmt"
	"hash/maphash"
	"io"
	"slices"
	"strings"
)

// KeyDigest is a key of a snapshot, with a hash in place of its value.
type KeyDigest struct {
	Key string
	// Bytes is what the key counts toward quotas.
	Bytes int64

	hash uint64
}

// digestSeed is random, so that clients cannot choose values that collide.
var digestSeed = maphash.MakeSeed()

// HasValue reports whether value is the key's value.
func (k KeyDigest) HasValue(value []byte) bool { return k.hash == maphash.Bytes(digestSeed, value) }

// digest returns a digest whose Bytes are 0 for a deletion.
func (k keyMessage) digest() KeyDigest {
	if k.version == 0 {
		return KeyDigest{Key: string(k.key)}
	}
	return KeyDigest{string(k.key), keyBytes + int64(headLen(k.key, k.fields)+k.value.Len()), maphash.Bytes(digestSeed, k.value.Bytes())}
}

// DigestKeys calls visit for each key that a snapshot would restore, in ascending order, and returns the
// [State.Size] of that state. It reads the snapshot twice, and holds only the digests of the changes in its
// history. The error is that of open, of visit or of [Verify].
func DigestKeys(open func() (io.Reader, error), visit func(KeyDigest) error) (size uint64, err error) {
	changed, err := lastChanges(open)
	if err != nil {
		return 0, err
	}
	m := &digestMerger{changed: changed, visit: visit}
	d, err := eachDigest(open, blockKeys, m.merge)
	for err == nil && len(m.changed) > 0 {
		err = m.emitChanged()
	}
	if err == nil && m.keys != d.Keys {
		err = fmt.Errorf("%w: it has %d keys, not %d", ErrSnapshot, m.keys, d.Keys)
	}
	return m.bytes + uint64(d.Leases)*leaseBytes, err
}

// lastChanges returns the last change of each key in a snapshot's history, in key order.
func lastChanges(open func() (io.Reader, error)) (changes []KeyDigest, err error) {
	_, err = eachDigest(open, blockChangeLog, func(k KeyDigest) error {
		changes = append(changes, k)
		return nil
	})
	slices.Reverse(changes)
	slices.SortStableFunc(changes, func(a, b KeyDigest) int { return strings.Compare(a.Key, b.Key) })
	return slices.CompactFunc(changes, func(a, b KeyDigest) bool { return a.Key == b.Key }), err
}

// eachDigest reads a whole snapshot, and calls visit for the keys in one kind of block.
func eachDigest(open func() (io.Reader, error), wanted byte, visit func(KeyDigest) error) (d Description, err error) {
	r, err := open()
	if err != nil {
		return d, err
	}
	err = d.read(r, func(kind byte, raw []byte) (stopped error) {
		if kind != wanted {
			return nil
		}
		err := eachKey(raw, func(k keyMessage) error {
			stopped = visit(k.digest())
			return stopped
		})
		if err != nil && stopped == nil {
			return fmt.Errorf("%w: %w", ErrSnapshot, err)
		}
		return stopped
	})
	return d, err
}

// digestMerger merges the keys at a snapshot's oldest revision with their later changes.
type digestMerger struct {
	changed     []KeyDigest // those still to emit
	visit       func(KeyDigest) error
	last        string
	keys, bytes uint64
}

// merge emits the keys up to k.
func (m *digestMerger) merge(k KeyDigest) error {
	for len(m.changed) > 0 && m.changed[0].Key < k.Key {
		if err := m.emitChanged(); err != nil {
			return err
		}
	}
	if len(m.changed) > 0 && m.changed[0].Key == k.Key {
		return m.emitChanged()
	}
	return m.emit(k)
}

func (m *digestMerger) emitChanged() error {
	k := m.changed[0]
	m.changed = m.changed[1:]
	return m.emit(k)
}

func (m *digestMerger) emit(k KeyDigest) error {
	if k.Key <= m.last {
		return fmt.Errorf("%w: key %q is out of order", ErrSnapshot, k.Key)
	}
	if m.last = k.Key; k.Bytes == 0 {
		return nil
	}
	m.keys++
	m.bytes += uint64(k.Bytes)
	return m.visit(k)
}
