package snapshots

import (
	"hash/maphash"
	"unsafe"
)

// A digest identifies the uncompressed contents of a block. Nothing else is compared, so it has 128
// bits, and secret seeds that keep clients from choosing values that collide. It is never stored.
type digest [2]uint64

var digestSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func digestOf(raw []byte) digest {
	s := unsafe.String(unsafe.SliceData(raw), len(raw)) // maphash.Bytes is slower for long inputs
	return digest{maphash.Comparable(digestSeeds[0], s), maphash.Comparable(digestSeeds[1], s)}
}

// blockIndex locates the blocks of a snapshot that this process has written.
type blockIndex struct {
	id     string
	parts  parts
	blocks map[digest]int // positions in parts.pieces
}

// CachedBlock implements the optional interface in core/internal/blockcache.
func (sh *sharing) CachedBlock(raw []byte) []byte {
	if len(raw) > maxPieceSize/2 {
		return nil // its block may take several pieces
	}
	d := digestOf(raw)
	sh.blocks[d] = len(sh.pieces)
	i, ok := sh.baseBlocks[d]
	if !ok {
		return nil
	}
	block, _ := sh.base.read(sh.base.pieces[i]) // a damaged block is compressed again
	return block
}
