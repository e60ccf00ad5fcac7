package watch

import (
	"cmp"
	"math"
	"sync"

	"github.com/forkbikash/keyval/core/fsm"
)

const (
	// ChunkBytes is the target size of a chunk, which ends with the event that exceeds it. It is
	// what a watch holds in memory while its client reads.
	ChunkBytes  = 64 << 10
	chunkEvents = 512
	shortChunk  = ChunkBytes / 4

	// chunkCacheBytes bounds the chunk cache, in bytes.
	chunkCacheBytes = 8 << 20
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

	once  sync.Once
	first uint64 // revision of the first change in it
}

// Chunks caches recent chunks in one encoding, since watches of the same range need the same ones.
type Chunks struct {
	encode Encode
	whole  bool // see NewRevisions

	mu    sync.Mutex
	cache map[chunkKey]*Chunk
	order []chunkKey // the oldest first
	bytes int
}

type chunkKey struct {
	keys  fsm.Range
	after fsm.Position
	needs uint64 // 0, or the revision that its readers must reach: see [Chunks.Read]
}

// NewChunks returns the chunks of an API, for all of its watches.
func (h *Hub) NewChunks(encode Encode) *Chunks {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &Chunks{encode: encode, cache: map[chunkKey]*Chunk{}}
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
	chunk := &Chunk{}
	c.fill(chunk, w, after, revision)
	return chunk
}

// Read returns the chunk of w's changes after a position.
func (c *Chunks) Read(w *Watch, after fsm.Position) *Chunk {
	if w.topic.watches.Load() == 1 { // no other watch would read it
		return c.ReadUpTo(w, after, math.MaxUint64)
	}
	chunk, cached := c.shared(w, chunkKey{w.keys, after, 0})
	// A fast watch leaves a chunk for each change, and a slower one needs them in a batch.
	if needs := w.next.since; cached && chunk.Next.Revision < needs && len(chunk.Text) < shortChunk {
		chunk, cached = c.shared(w, chunkKey{w.keys, after, needs})
	}
	if cached && chunk.first != 0 && discarded(w.hub.feed, chunk.first) { // perhaps by a purge or a restore
		return c.ReadUpTo(w, after, math.MaxUint64)
	}
	return chunk
}

// shared returns the chunk of a key, and whether another call has filled it.
func (c *Chunks) shared(w *Watch, key chunkKey) (chunk *Chunk, cached bool) {
	c.mu.Lock()
	if chunk, cached = c.cache[key]; !cached {
		chunk = &Chunk{}
		c.cache[key] = chunk
	}
	c.mu.Unlock()
	chunk.once.Do(func() {
		c.fill(chunk, w, key.after, math.MaxUint64)
		c.keep(key, chunk)
	})
	return chunk, cached
}

// discarded reports whether the history has lost the changes of a revision.
func discarded(f Feed, revision uint64) bool {
	oldest, _ := f.Compacted()
	return revision <= oldest
}

// A chunk is encoded in a scratch buffer and then copied, because growing it would allocate several times its
// size. One that has outgrown the buffers, with a large value, keeps its own.
var scratchBuffers = sync.Pool{New: func() any { return new([]byte) }}

const maxScratch = 2 * ChunkBytes

func (c *Chunks) fill(chunk *Chunk, w *Watch, after fsm.Position, upTo uint64) {
	var encodeErr error
	beyond, events := false, 0
	scratch := scratchBuffers.Get().(*[]byte)
	defer scratchBuffers.Put(scratch)
	chunk.Text = (*scratch)[:0]
	chunk.Next, chunk.Err = w.Read(after, func(e fsm.Event) (enough bool) {
		if beyond = e.ModRevision > upTo; beyond {
			return true
		}
		chunk.first, chunk.Last = cmp.Or(chunk.first, e.ModRevision), e.ModRevision
		chunk.Text, encodeErr = c.encode(chunk.Text, e)
		events++
		return encodeErr != nil || len(chunk.Text) > ChunkBytes || c.whole && after.N > 0 && e.Position.N == 0
	})
	if w.limit = chunkEvents; len(chunk.Text) > ChunkBytes { // the next chunk is probably as full with as many
		w.limit = min(events+events/8+1, chunkEvents)
	}
	if cap(chunk.Text) <= maxScratch {
		*scratch, chunk.Text = chunk.Text, append([]byte(nil), chunk.Text...)
	}
	switch {
	case encodeErr != nil:
		chunk.Err = encodeErr
	case beyond:
		chunk.Next = fsm.Position{Revision: upTo}
	}
}

// keep caches a chunk, and evicts the oldest ones if the cache is full. The newest stays however large it is,
// or each watch of a group would get its own copy. An empty chunk is not cached, because the next reader may
// find new events.
func (c *Chunks) keep(key chunkKey, chunk *Chunk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(chunk.Text) == 0 {
		delete(c.cache, key)
		return
	}
	c.order = append(c.order, key)
	c.bytes += len(chunk.Text)
	for c.bytes > chunkCacheBytes && len(c.order) > 1 {
		c.drop()
	}
}

func (c *Chunks) drop() {
	c.bytes -= len(c.cache[c.order[0]].Text)
	delete(c.cache, c.order[0])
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
