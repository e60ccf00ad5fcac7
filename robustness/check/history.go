package check

import (
	"fmt"
	"math"
	"strings"
	"sync"
	"time"
)

// Never is when a call ended of which nobody knows whether it has.
const Never time.Duration = math.MaxInt64

// Outcome is what is known of a call.
type Outcome int

const (
	// Unknown may have taken effect, or may yet. Every error is that, unless the
	// cluster said that nothing was done.
	Unknown Outcome = iota
	// Done is answered.
	Done
	// Refused has certainly had no effect, and never will.
	Refused
)

// Item is a key with its value. A deleted one is a key that does not exist.
type Item struct {
	Key     string
	Value   string `json:",omitempty"`
	Deleted bool   `json:",omitempty"`
	Leased  bool   `json:",omitempty"` // it goes with a lease, by itself
}

// Op is one call, as its client saw it. Times are since the history began.
type Op struct {
	Client       string        // empty for one that keeps no session
	Call, Return time.Duration // Return counts for what is Done
	Outcome      Outcome

	// Revision of the store that the answer reflects; for a write that was done it
	// is that of the write.
	Revision uint64

	// Current is true for a read that must see all that was acknowledged before it.
	Current bool `json:",omitempty"`

	// Expect is what the write demanded of keys, and Failed says that this was not so.
	Expect []Item `json:",omitempty"`
	Failed bool   `json:",omitempty"`

	Writes []Item `json:",omitempty"`
	Reads  []Item `json:",omitempty"`

	// Prefix says that Reads are all keys which begin with it, or, where it is the
	// key of a deletion, that all of them were deleted.
	Prefix string `json:",omitempty"`
}

func (o *Op) writes() bool { return len(o.Writes) > 0 }

// Change is an event of a watch.
type Change struct {
	Item
	ID       string // as the cluster names it
	Revision uint64
	At       time.Duration // when it was received
}

// Watch is what one watch told, in the order in which it did.
type Watch struct {
	Name    string
	After   uint64 // the revision that it began after
	Prefix  string
	Changes []Change
}

// Lease is one that a single key went with. Nobody else touches the key.
type Lease struct {
	ID, Key string
	// Until is when it could end at the earliest: its time after the newest call
	// began that was answered with success, the grant or a renewal.
	Until time.Duration
}

// State is a node's checksum at an applied index.
type State struct {
	Node     string
	Index    uint64
	Checksum string
}

// History is all that was seen of one cluster. Its methods are safe for concurrent
// use.
type History struct {
	mu sync.Mutex

	Ops     []Op
	Watches []Watch
	Leases  []Lease
	States  []State

	Sums  map[string]int // by prefix: what the numbers of all its keys must add up to
	Locks []Lock
}

// Lock is one of package recipes, and a key that only its holder writes. Those who
// want it have a key with Prefix each, which the clients' calls do not tell of, and
// the oldest holds it. The number in a value of Guarded is the fencing token of its
// writer: the revision that created that key.
type Lock struct{ Prefix, Guarded string }

// Did adds a call.
func (h *History) Did(o Op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Ops = append(h.Ops, o)
}

// Look visits the calls that there are so far. It must call nothing else of h.
func (h *History) Look(visit func(Op)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, o := range h.Ops {
		visit(o)
	}
}

// Saw adds what a watch told, once it has ended.
func (h *History) Saw(w Watch) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Watches = append(h.Watches, w)
}

// Leased adds a lease, once it is renewed no more.
func (h *History) Leased(l Lease) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Leases = append(h.Leases, l)
}

// Stood adds the checksum of a node.
func (h *History) Stood(s State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.States = append(h.States, s)
}

// Sum demands that the numbers of all keys with a prefix add up to total whenever
// there are any: each value is "NUMBER#" and something unique.
func (h *History) Sum(prefix string, total int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.Sums == nil {
		h.Sums = make(map[string]int)
	}
	h.Sums[prefix] = total
}

// Lock demands that l excludes.
func (h *History) Lock(l Lock) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Locks = append(h.Locks, l)
}

// describe names a call in a violation.
func (o *Op) describe() string {
	var b strings.Builder
	fmt.Fprintf(&b, "[%v %s", o.Call, o.Client)
	for _, i := range o.Expect {
		fmt.Fprintf(&b, " if %s", i)
	}
	for _, i := range o.Writes {
		fmt.Fprintf(&b, " write %s", i)
	}
	if o.Prefix != "" {
		fmt.Fprintf(&b, " all of %s", o.Prefix)
	} else {
		for _, i := range o.Reads {
			fmt.Fprintf(&b, " read %s", i)
		}
	}
	if o.Failed {
		b.WriteString(": it was not so")
	}
	switch o.Outcome {
	case Done:
		fmt.Fprintf(&b, " @%d %v]", o.Revision, o.Return)
	case Refused:
		b.WriteString(" refused]")
	default:
		b.WriteString(" unknown]")
	}
	return b.String()
}

func (i Item) String() string {
	if i.Deleted {
		return i.Key + " gone"
	}
	return i.Key + "=" + i.Value
}
