package fsm

import (
	"bytes"
	"sync"
)

const (
	// batchBytes is the size, compressed and not, from which a batch takes no more blocks.
	batchBytes = 1 << 20
	// maxBatches bounds the batches that are decoded at once. With more, adding their keys to the
	// state is the bottleneck.
	maxBatches = 16
)

// loader reads a snapshot's blocks ahead, and decodes them in parallel. It returns blocks and
// errors in the snapshot's order, so the result does not depend on the scheduling. Only the
// caller's goroutine reads the stream.
type loader struct {
	b     *blockReader
	table *table // only hashes keys
	donor donor
	// batches is a ring. With a single batch, no goroutine is started.
	batches        []batch
	started, taken int  // numbers of batches
	ended          bool // the trailer was read, or reading failed
}

// batch is a run of blocks that one goroutine decodes. Its buffers are reused.
type batch struct {
	decoding sync.WaitGroup
	decoder  decompressor
	payloads bytes.Buffer
	raw      []byte
	keys     []loadedKey
	blocks   []loadedBlock
	err      error // why no block follows these
}

// loadedBlock is a block that has passed its checksum.
type loadedBlock struct {
	frame
	raw     []byte
	keys    []loadedKey // of a block of keys
	invalid error       // why no key follows these
}

// loadedKey is a key in the form in which the state keeps it.
type loadedKey struct {
	rec  record
	sum  uint64 // for the state's checksum
	hash uint32 // for the hash index
}

// next returns the next batch, which is valid until the following call. It must not be called
// after a batch with an error or the trailer.
func (l *loader) next() *batch {
	for !l.ended && l.started-l.taken < len(l.batches) {
		b := &l.batches[l.started%len(l.batches)]
		l.started++
		if l.ended = b.read(l.b); len(l.batches) == 1 || l.ended && l.started == 1 {
			b.decode(l.table, l.donor)
		} else {
			b.decoding.Go(func() { b.decode(l.table, l.donor) })
		}
	}
	b := &l.batches[l.taken%len(l.batches)]
	l.taken++
	b.decoding.Wait()
	return b
}

// close waits for the batches that are still being decoded.
func (l *loader) close() {
	for i := range l.batches {
		l.batches[i].decoding.Wait()
		l.batches[i].decoder.close()
	}
}

// read fills the batch with blocks, and reports whether they are the last.
func (b *batch) read(r *blockReader) (last bool) {
	b.payloads.Reset()
	b.blocks = b.blocks[:0]
	for size := 0; size < batchBytes; {
		var f frame
		if f, b.err = r.frame(&b.payloads); b.err != nil {
			return true
		}
		if b.blocks = append(b.blocks, loadedBlock{frame: f}); f.kind() == blockTrailer {
			return true
		}
		size += blockHeader + max(f.size(), f.rawSize())
	}
	return false
}

// decode checks and decompresses the blocks, and builds the records of their keys. It cuts the
// batch off at the first damaged block.
func (b *batch) decode(t *table, d donor) {
	b.raw, b.keys = b.raw[:0], b.keys[:0]
	for i := range b.blocks {
		block, from := &b.blocks[i], len(b.raw)
		raw, err := b.decoder.appendRaw(b.raw, &block.frame, b.payloads.Next(block.size()))
		if err != nil {
			b.blocks, b.err = b.blocks[:i], err
			return
		}
		if block.kind() != blockKeys {
			b.raw, block.raw = raw, raw[from:]
			continue
		}
		first := len(b.keys)
		block.invalid = eachKey(raw[from:], func(k keyMessage) error {
			rec := d.record(k.key, k.fields)
			b.keys = append(b.keys, loadedKey{rec, rec.sum(), t.hash(k.key)})
			return nil
		})
		b.raw, block.keys = raw[:from], b.keys[first:]
	}
}
