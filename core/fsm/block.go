package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/internal/blockcache"
)

// A snapshot is
//
//	magic, 8 bytes | version, 1 byte | blocks
//
// and a block, its numbers little-endian, is
//
//	kind, 1 byte | payload length, 4 | raw length, 4 | CRC32C, 4 | payload
//
// The payload is a snapshotpb message compressed with zstd; the raw length is its uncompressed
// size. The CRC covers the block's other bytes. A snapshot has one header block, then blocks of
// keys, changes, others, the journal and staged backup parts, and ends with one trailer. Every byte
// is checked, and the encoding does not depend on the writer: equal states at the same index give
// equal snapshots.
//
// The version is that of the state, and so of the newest log entry in it. A node that can apply the
// entries can read the snapshot.
const (
	snapshotMagic = "keyvalSN"

	blockHeader         = 1 + 4 + 4 + 4
	blockKeys           = 'K'
	blockChangeLog      = 'C'
	blockOthers         = 'O'
	blockJournal        = 'J'
	blockStaged         = 'B'
	blockSnapshotHeader = 'H'
	blockTrailer        = 'T'

	// A block of keys is closed at blockTarget at the latest. From blockMin on, it is closed at a
	// content-defined boundary, on average after blockMean more bytes.
	blockTarget = 256 << 10
	blockMin    = 8 << 10
	blockMean   = 8 << 10
	// No block is larger, since it is closed after the first key past the target.
	maxRaw = blockTarget + maxKey + maxValue + 1<<10
	// The worst case of zstd for incompressible input.
	maxPayload = maxRaw + maxRaw/128 + 1<<10
	// zstd expands one 4-byte block to at most 128 KiB. A larger raw length is invalid, and is
	// rejected before allocating.
	maxExpansion = 32 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// blockWriter writes blocks and counts the bytes.
type blockWriter struct {
	w       io.Writer
	n       int64
	encoder *zstd.Encoder
	raw     []byte
	block   []byte
}

func newBlockWriter(w io.Writer) (*blockWriter, error) {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithEncoderCRC(false), zstd.WithWindowSize(blockTarget))
	if err != nil {
		return nil, err
	}
	return &blockWriter{w: w, encoder: encoder}, nil
}

func (b *blockWriter) write(p []byte) error {
	n, err := b.w.Write(p)
	b.n += int64(n)
	if err == nil && n < len(p) {
		err = io.ErrShortWrite
	}
	return err
}

func (b *blockWriter) start(version uint32) error {
	return b.write(append([]byte(snapshotMagic), byte(version)))
}

func (b *blockWriter) message(kind byte, m proto.Message) error {
	raw, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(b.raw[:0], m)
	if err != nil {
		return err
	}
	b.raw = raw
	return b.payload(kind, raw)
}

func (b *blockWriter) payload(kind byte, raw []byte) error {
	if len(raw) > maxRaw {
		return fmt.Errorf("a snapshot block of %d bytes is larger than %d", len(raw), maxRaw)
	}
	if cached := blockcache.Of(b.w).CachedBlock(raw); cached != nil {
		b.block = append(b.block[:0], cached...) // its kind may differ: a large change later becomes a key
	} else {
		b.block = b.encoder.EncodeAll(raw, append(b.block[:0], make([]byte, blockHeader)...))
	}
	h := b.block[:blockHeader]
	h[0] = kind
	binary.LittleEndian.PutUint32(h[1:], uint32(len(b.block)-blockHeader))
	binary.LittleEndian.PutUint32(h[5:], uint32(len(raw)))
	binary.LittleEndian.PutUint32(h[9:], blockSum(h, b.block[blockHeader:]))
	return b.write(b.block)
}

func blockSum(header, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(header[:9], castagnoli), castagnoli, payload)
}

// blockReader reads blocks and tracks its offset.
type blockReader struct {
	r       io.Reader
	start   int64 // offset of the current block
	next    int64 // offset after it
	decoder decompressor
	payload bytes.Buffer
	raw     []byte
}

func (b *blockReader) close() { b.decoder.close() }

// damaged returns an error about the current block.
func (b *blockReader) damaged(format string, args ...any) error {
	return (&frame{start: b.start}).damaged(format, args...)
}

func (b *blockReader) full(p []byte) error {
	n, err := io.ReadFull(b.r, p)
	b.next += int64(n)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return b.damaged("it ends at byte %d: %w", b.next, io.ErrUnexpectedEOF)
	} else if err != nil {
		return b.damaged("%w", err)
	}
	return nil
}

// magic reads the magic string and the version.
func (b *blockReader) magic() (version uint32, err error) {
	h := make([]byte, len(snapshotMagic)+1)
	if err := b.full(h); err != nil {
		return 0, err
	}
	if string(h[:len(snapshotMagic)]) != snapshotMagic {
		return 0, b.damaged("it is not a keyval snapshot")
	}
	version = uint32(h[len(snapshotMagic)])
	switch {
	case version > command.Version:
		return 0, fmt.Errorf("%w (snapshot version %d at byte %d, this build knows up to %d)",
			ErrSnapshotVersion, version, len(snapshotMagic), command.Version)
	case version < version1:
		return 0, b.damaged("version %d was never written", version)
	}
	return version, nil
}

// block reads the next block. Its raw bytes are overwritten by the next call.
func (b *blockReader) block() (kind byte, raw []byte, err error) {
	b.payload.Reset()
	f, err := b.frame(&b.payload)
	if err != nil {
		return 0, nil, err
	}
	b.raw, err = b.decoder.appendRaw(b.raw[:0], &f, b.payload.Bytes())
	return f.kind(), b.raw, err
}

// frame reads the next block's header, and appends its unchecked payload to payloads.
func (b *blockReader) frame(payloads *bytes.Buffer) (frame, error) {
	b.start = b.next
	f := frame{start: b.start}
	if err := b.full(f.header[:]); err != nil {
		return frame{}, err
	}
	size, rawSize := int64(binary.LittleEndian.Uint32(f.header[1:])), int64(binary.LittleEndian.Uint32(f.header[5:]))
	if size > maxPayload || rawSize > maxRaw || rawSize > size*maxExpansion {
		return frame{}, b.damaged("its length of %d for %d bytes is impossible", size, rawSize)
	}
	// The buffer grows with what arrives, not with what the length claims.
	n, err := io.CopyN(payloads, b.r, size)
	b.next += n
	if errors.Is(err, io.EOF) {
		return frame{}, b.damaged("it ends at byte %d: %w", b.next, io.ErrUnexpectedEOF)
	} else if err != nil {
		return frame{}, b.damaged("%w", err)
	}
	return f, nil
}

// end checks that nothing follows.
func (b *blockReader) end() error {
	b.start = b.next
	var one [1]byte
	if n, err := io.ReadFull(b.r, one[:]); n > 0 {
		return b.damaged("unexpected data after the last block")
	} else if !errors.Is(err, io.EOF) {
		return b.damaged("%w", err)
	}
	return nil
}

// frame is a block's offset and header.
type frame struct {
	start  int64
	header [blockHeader]byte
}

func (f *frame) kind() byte   { return f.header[0] }
func (f *frame) size() int    { return int(binary.LittleEndian.Uint32(f.header[1:])) }
func (f *frame) rawSize() int { return int(binary.LittleEndian.Uint32(f.header[5:])) }

// damaged returns an error about the block.
func (f *frame) damaged(format string, args ...any) error {
	return fmt.Errorf("%w: in the block at byte %d: %w", ErrSnapshot, f.start, fmt.Errorf(format, args...))
}

// decompressor checks and decompresses payloads. The zero value is ready to use.
type decompressor struct{ zstd *zstd.Decoder }

// appendRaw appends a block's raw bytes to raw.
func (d *decompressor) appendRaw(raw []byte, f *frame, payload []byte) (_ []byte, err error) {
	if got, want := blockSum(f.header[:], payload), binary.LittleEndian.Uint32(f.header[9:]); got != want {
		return nil, f.damaged("its checksum is %08x, not %08x", got, want)
	}
	if d.zstd == nil {
		d.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxMemory(maxRaw), zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			return nil, err
		}
	}
	from, size := len(raw), f.rawSize()
	raw = slices.Grow(raw, size)
	decoded, err := d.zstd.DecodeAll(payload, raw[from:from:from+size])
	if err != nil {
		return nil, f.damaged("%w", err)
	}
	if len(decoded) != size {
		return nil, f.damaged("it holds %d bytes, not %d", len(decoded), size)
	}
	return append(raw, decoded...), nil // already in place, unless zstd has moved it
}

func (d *decompressor) close() {
	if d.zstd != nil {
		d.zstd.Close()
	}
}
