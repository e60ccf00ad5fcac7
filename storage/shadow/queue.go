package shadow

import (
	"fmt"
	"hash/maphash"
	"math"
	"time"

	"github.com/hashicorp/raft"
)

// item is one call to replay on the candidate or compare with it.
type item interface {
	kind() kind
	size() int64 // approximate memory use
	do(*follower) error
}

// itemSize is the size of an item, excluding the data it points to.
const itemSize = 96

type (
	// stored is a batch of entries owned by the item.
	stored struct {
		logs  []*raft.Log
		bytes int64
	}
	deleted struct{ low, high uint64 }

	wrote[V string | uint64] struct {
		key   string
		value V
	}

	sawEntry struct {
		index   uint64
		missing bool
		entry   digest
	}
	sawBound struct {
		first bool // else the last
		index uint64
	}
	saw[V string | uint64] struct {
		key     string
		value   V
		missing bool
	}
)

func (stored) kind() kind   { return appends }
func (deleted) kind() kind  { return truncations }
func (wrote[V]) kind() kind { return votes }
func (sawEntry) kind() kind { return reads }
func (sawBound) kind() kind { return reads }
func (saw[V]) kind() kind   { return reads }

func (s stored) size() int64   { return itemSize + s.bytes }
func (deleted) size() int64    { return itemSize }
func (w wrote[V]) size() int64 { return itemSize + int64(len(w.key)+length(w.value)) }
func (sawEntry) size() int64   { return itemSize }
func (sawBound) size() int64   { return itemSize }
func (s saw[V]) size() int64   { return itemSize + int64(len(s.key)+length(s.value)) }

func length(v any) int {
	s, _ := v.(string)
	return len(s)
}

// copyEntries copies logs, because a store may use Raft's entries only until the call
// returns.
func copyEntries(logs []*raft.Log) item {
	it := stored{logs: make([]*raft.Log, len(logs))}
	all := make([]raft.Log, len(logs))
	for i, l := range logs {
		c := &all[i]
		*c = *l
		c.Data, c.Extensions = clone(l.Data), clone(l.Extensions)
		it.logs[i] = c
		it.bytes += itemSize + int64(len(c.Data)+len(c.Extensions))
	}
	return it
}

func clone(b []byte) []byte {
	if b == nil {
		return nil
	}
	return append(make([]byte, 0, len(b)), b...)
}

// digest summarizes an entry for comparison, so that reads need not be copied.
type digest struct {
	index, term      uint64
	kind             raft.LogType
	appendedAt       time.Time
	data, extensions content
}

type content struct {
	size int
	sum  uint64
}

var seed = maphash.MakeSeed()

func digestOf(l *raft.Log) digest {
	return digest{
		index: l.Index, term: l.Term, kind: l.Type, appendedAt: l.AppendedAt,
		data: contentOf(l.Data), extensions: contentOf(l.Extensions),
	}
}

func contentOf(b []byte) content { return content{len(b), maphash.Bytes(seed, b)} }

// differs describes the first field in which candidate differs from d, or returns "".
func (d digest) differs(candidate digest) string {
	switch {
	case d.index != candidate.index:
		return fmt.Sprintf("index %d, want %d", candidate.index, d.index)
	case d.term != candidate.term:
		return fmt.Sprintf("term %d, want %d", candidate.term, d.term)
	case d.kind != candidate.kind:
		return fmt.Sprintf("type %v, want %v", candidate.kind, d.kind)
	case !d.appendedAt.Equal(candidate.appendedAt):
		return fmt.Sprintf("AppendedAt %v, want %v", candidate.appendedAt, d.appendedAt)
	case d.data != candidate.data:
		return fmt.Sprintf("other data, %d bytes, want %d", candidate.data.size, d.data.size)
	case d.extensions != candidate.extensions:
		return fmt.Sprintf("other extensions, %d bytes, want %d", candidate.extensions.size, d.extensions.size)
	}
	return ""
}

const everything = math.MaxUint64

// access is the data a call accesses: the entries from low to high, or a key. All keys are
// treated as one, because they are rarely written.
type access struct {
	stable    bool
	low, high uint64
}

func span(logs []*raft.Log) access {
	t := access{low: everything}
	for _, l := range logs {
		t.low, t.high = min(t.low, l.Index), max(t.high, l.Index)
	}
	return t
}

func (a access) conflicts(o access) bool {
	return a.stable == o.stable && (a.stable || a.low <= o.high && o.low <= a.high)
}

// pending is a call to the primary that is in progress.
type pending struct {
	shadow  *Shadow // nil when the candidate is disabled
	access  access
	read    bool
	written uint64 // how many writes had been queued when a read began
	began   time.Time
}

func (s *Shadow) writing(t access) *pending {
	if s.ended() {
		return &pending{}
	}
	p := &pending{shadow: s, access: t, began: time.Now()}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active = append(s.active, p)
	return p
}

func (s *Shadow) reading(t access) *pending {
	if s.ended() {
		return &pending{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return &pending{shadow: s, access: t, read: true, written: s.written, began: time.Now()}
}

// done enqueues the call in an order the candidate can replay. Writes are queued as they
// return, since concurrent writes are either disjoint or unordered. A read is queued only
// if no write could have affected it in the meantime. err is the primary's error.
func (p *pending) done(err error, what func() item) {
	s := p.shadow
	if s == nil {
		return
	}
	took := time.Since(p.began)
	if p.read && isMiss(err) {
		err = nil // a miss is a normal result
	}
	var it item
	if err == nil && !s.ended() {
		it = what()
		s.latency.add(it.kind(), ofPrimary, took)
	}
	s.logDisabled(s.enqueue(p, it, err))
}

// enqueue returns why the candidate was disabled, if this call disabled it.
func (s *Shadow) enqueue(p *pending, it item, err error) (off string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !p.read {
		s.leave(p)
		s.written++
	}
	switch {
	case s.ended(): // this is permanent, so the cases below have an item
	case err != nil && p.read: // there is nothing to compare
	case err != nil:
		return s.disable("the primary failed and its contents are unknown: " + err.Error())
	case !p.read:
		if len(s.queue) == cap(s.queue) || s.bytes+it.size() > s.o.MaxBytes {
			return s.disable(fmt.Sprintf("it fell behind: %d calls (%d bytes) are queued", s.waiting, s.bytes))
		}
		s.put(it)
	case p.written != s.written || s.overlaps(p.access) || len(s.queue) >= cap(s.queue)/2 || s.bytes >= s.o.MaxBytes/2:
		s.skipped++
	default:
		s.put(it)
	}
	return ""
}

// put never blocks: mu is held, and other goroutines only receive from the queue.
func (s *Shadow) put(it item) {
	s.queue <- it
	s.waiting++
	s.bytes += it.size()
}

func (s *Shadow) leave(p *pending) {
	for i, a := range s.active {
		if a == p {
			s.active = append(s.active[:i], s.active[i+1:]...)
			return
		}
	}
}

func (s *Shadow) overlaps(t access) bool {
	for _, a := range s.active {
		if a.access.conflicts(t) {
			return true
		}
	}
	return false
}
