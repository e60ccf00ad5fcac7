package watch

import (
	"math"
	"sync"

	"github.com/forkbikash/keyval/core/fsm"
)

const (
	// ChunkBytes is the target size of a chunk, which ends with the event that exceeds it. It is
	// what a watch holds in memory while its client reads.
	ChunkBytes  = 64 << 10
	chunkEvents = 512

	// chunksKept bounds the chunk cache, in bytes.
	chunksKept = 8 << 20
)

// Encode appends an event to b in the wire format of an API.
type Encode func(b []byte, e fsm.Event) ([]byte, error)

// Chunk holds some of the encoded changes after a position, and the position to continue from. Many
// watches share it, so it must not be modified.
type Chunk struct {
	Text []byte // empty when nothing has changed
	Last uint64 // revision of the last change in it
	Next fsm.Position
	Err  error

	make sync.Once
}

// Chunks caches recent chunks in one encoding, since watches of the same range need the same ones.
type Chunks struct {
	encode Encode
	whole  bool // see NewRevisions

	mu    sync.Mutex
	kept  map[chunkKey]*Chunk
	order []chunkKey // the oldest first
	bytes int
}

type chunkKey struct {
	keys  fsm.Range
	after fsm.Position
}

// NewChunks returns the chunks of an API, for all of its watches.
func (h *Hub) NewChunks(encode Encode) *Chunks {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &Chunks{encode: encode, kept: map[chunkKey]*Chunk{}}
	h.chunks = append(h.chunks, c)
	return c
}

// NewRevisions is like NewChunks for an API that sends all changes of a revision together: a chunk
// that starts within a revision ends with that revision.
func (h *Hub) NewRevisions(encode Encode) *Chunks {
	c := h.NewChunks(encode)
	c.whole = true
	return c
}

// ReadUpTo is like Read, but omits changes after revision and bypasses the cache.
func (c *Chunks) ReadUpTo(w *Watch, after fsm.Position, revision uint64) *Chunk {
	made := &Chunk{}
	c.fill(made, w, after, revision)
	return made
}

// Read returns the chunk of w's changes after a position.
func (c *Chunks) Read(w *Watch, after fsm.Position) *Chunk {
	key := chunkKey{w.keys, after}
	c.mu.Lock()
	made := c.kept[key]
	if made == nil {
		made = &Chunk{}
		c.kept[key] = made
	}
	c.mu.Unlock()
	made.make.Do(func() {
		c.fill(made, w, after, math.MaxUint64)
		c.keep(key, made)
	})
	return made
}

func (c *Chunks) fill(made *Chunk, w *Watch, after fsm.Position, upTo uint64) {
	var unfit error
	beyond := false
	made.Next, made.Err = w.Read(after, func(e fsm.Event) (enough bool) {
		if beyond = e.ModRevision > upTo; beyond {
			return true
		}
		made.Last = e.ModRevision
		made.Text, unfit = c.encode(made.Text, e)
		return unfit != nil || len(made.Text) > ChunkBytes || c.whole && after.N > 0 && e.Position.N == 0
	})
	switch {
	case unfit != nil:
		made.Err = unfit
	case beyond:
		made.Next = fsm.Position{Revision: upTo}
	}
}

// keep caches a chunk, and evicts the oldest ones if the cache is full. An empty chunk is not
// cached, because the next reader may find new events.
func (c *Chunks) keep(key chunkKey, made *Chunk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(made.Text) == 0 {
		delete(c.kept, key)
		return
	}
	c.order = append(c.order, key)
	c.bytes += len(made.Text)
	for c.bytes > chunksKept {
		c.drop()
	}
}

func (c *Chunks) drop() {
	c.bytes -= len(c.kept[c.order[0]].Text)
	delete(c.kept, c.order[0])
	c.order = c.order[1:]
}

// clear evicts all complete chunks.
func (c *Chunks) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.order) > 0 {
		c.drop()
	}
}
