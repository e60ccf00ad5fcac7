package crashfs

import (
	"bytes"
	"maps"
	"slices"
	"time"
)

// node is a file or a directory. Its visible state (now, names) is its durable state
// (kept, keptNames) plus all later changes, except after a failed sync.
type node struct {
	disk     *Disk
	name     string // the latest, for messages
	dir      bool
	perm     uint32
	links    uint32
	modified time.Time

	now, kept content
	writes    []write
	syncedAt  uint64 // the number of the last change to the disk before the last sync

	names, keptNames map[string]*node
	namings          []naming
	tied             map[*node]bool // directories to sync with this one, after a rename between them
}

// write is one write to a file, or one change of its size.
type write struct {
	seq    uint64
	off    int64
	data   []byte
	resize bool // to off
}

func (w write) apply(c *content) {
	if w.resize {
		c.resize(w.off)
	} else {
		c.write(w.data, w.off)
	}
}

// naming is one change of a directory: of one name, or of two by a rename.
type naming struct {
	seq  uint64
	sets []binding
}

type binding struct {
	name string
	node *node // nil removes the name
}

// synced reports whether the file that got a name was synced afterwards.
func (n naming) synced() bool {
	return slices.ContainsFunc(n.sets, func(s binding) bool { return s.node != nil && s.node.syncedAt >= n.seq })
}

func (n naming) apply(names map[string]*node) {
	for _, s := range n.sets {
		if s.node == nil {
			delete(names, s.name)
		} else {
			names[s.name] = s.node
		}
	}
}

// sync makes the pending changes durable.
func (n *node) sync() {
	for _, w := range n.writes {
		w.apply(&n.kept)
	}
	n.writes = nil
	for _, change := range n.namings {
		change.apply(n.keptNames)
	}
	n.namings = nil
	tied := n.tied
	n.tied = nil
	for other := range tied {
		other.sync()
	}
}

// lose models a failed sync: the pending writes never reach the disk.
func (n *node) lose() {
	n.writes = nil
}

// copier deep-copies a graph of nodes, each node once.
type copier struct {
	made map[*node]*node
	disk *Disk
}

func (c *copier) copy(n *node) *node {
	if n == nil {
		return nil
	}
	if done, ok := c.made[n]; ok {
		return done
	}
	twin := &node{disk: c.disk, name: n.name, dir: n.dir, perm: n.perm, links: n.links, modified: n.modified, syncedAt: n.syncedAt}
	c.made[n] = twin
	twin.now, twin.kept = n.now.clone(), n.kept.clone()
	twin.writes = n.writes[:len(n.writes):len(n.writes)]
	twin.names, twin.keptNames = c.copyNames(n.names), c.copyNames(n.keptNames)
	for _, change := range n.namings {
		sets := make([]binding, len(change.sets))
		for i, s := range change.sets {
			sets[i] = binding{s.name, c.copy(s.node)}
		}
		twin.namings = append(twin.namings, naming{change.seq, sets})
	}
	for other := range n.tied {
		twin.tie(c.copy(other))
	}
	return twin
}

func (c *copier) copyNames(names map[string]*node) map[string]*node {
	twins := maps.Clone(names)
	for name, n := range twins {
		twins[name] = c.copy(n)
	}
	return twins
}

const blockSize = 4096

// content holds the bytes of a file. Blocks in the map are immutable and writes replace
// them, so a copy only needs to clone the map. A missing block reads as zeros.
type content struct {
	size   int64
	blocks map[int64][]byte
}

func (c *content) clone() content {
	return content{size: c.size, blocks: maps.Clone(c.blocks)}
}

// written returns the size without the blocks at the end that were never written.
func (c *content) written() (end int64) {
	for i := range c.blocks {
		end = max(end, (i+1)*blockSize)
	}
	return min(end, c.size)
}

func (c *content) read(p []byte, off int64) int {
	n := int(max(0, min(int64(len(p)), c.size-off)))
	p = p[:n]
	for len(p) > 0 {
		start := off % blockSize
		part := p[:min(int64(len(p)), blockSize-start)]
		if block, ok := c.blocks[off/blockSize]; ok {
			copy(part, block[start:])
		} else {
			clear(part)
		}
		off += int64(len(part))
		p = p[len(part):]
	}
	return n
}

// write retains p, which must not change afterwards.
func (c *content) write(p []byte, off int64) {
	if c.blocks == nil {
		c.blocks = make(map[int64][]byte)
	}
	c.size = max(c.size, off+int64(len(p)))
	for len(p) > 0 {
		start := off % blockSize
		n := min(len(p), blockSize-int(start))
		block := p[:n:n]
		if n < blockSize {
			block = make([]byte, blockSize)
			copy(block, c.blocks[off/blockSize])
			copy(block[start:], p)
		}
		if !bytes.Equal(block, c.blocks[off/blockSize]) { // disks share what a store only writes again
			c.blocks[off/blockSize] = block
		}
		off += int64(n)
		p = p[n:]
	}
}

func (c *content) resize(size int64) {
	if size < c.size {
		for i := range c.blocks {
			if i*blockSize >= size {
				delete(c.blocks, i)
			}
		}
		if block, ok := c.blocks[size/blockSize]; ok {
			short := make([]byte, blockSize)
			copy(short, block[:size%blockSize])
			c.blocks[size/blockSize] = short
		}
	}
	c.size = size
}
