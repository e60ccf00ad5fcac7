package check

import (
	"fmt"
	"math"
	"strings"
	"sync"
	"time"
)

// Never is the return time of a call that is not known to have finished.
const Never time.Duration = math.MaxInt64

// Outcome describes what is known about the effect of a call.
type Outcome int

const (
	// Unknown means that the call may have taken effect, or still may. Every error counts
	// as Unknown unless the cluster reported that nothing was done.
	Unknown Outcome = iota
	// Done means that the call was answered.
	Done
	// Refused means that the call had no effect and never will.
	Refused
)

// Item is a key and its value. A deleted Item stands for a key that does not exist.
type Item struct {
	Key     string
	Value   string `json:",omitempty"`
	Deleted bool   `json:",omitempty"`
	Leased  bool   `json:",omitempty"` // attached to a lease, and expires with it
}

// Op is one call, as its client saw it. Times are relative to the start of the history.
type Op struct {
	Client       string        // empty if the call is not part of a session
	Call, Return time.Duration // Return is meaningful only if Outcome is Done
	Outcome      Outcome

	// Revision is the store revision that the response reflects. For a successful write,
	// it is the revision of that write.
	Revision uint64

	// Current is true for a read that must see every write acknowledged before it.
	Current bool `json:",omitempty"`

	// Expect holds the conditions of a write. Failed is true if they were not met.
	Expect []Item `json:",omitempty"`
	Failed bool   `json:",omitempty"`

	Writes []Item `json:",omitempty"`
	Reads  []Item `json:",omitempty"`

	// Prefix, if set, means that Reads holds all keys with this prefix or, for a deletion,
	// that all such keys were deleted.
	Prefix string `json:",omitempty"`
}

func (o *Op) writes() bool { return len(o.Writes) > 0 }

// Change is a watch event.
type Change struct {
	Item
	ID       string // the event ID that the cluster assigned
	Revision uint64
	At       time.Duration // when it was received
}

// Watch holds the events of one watch, in the order of delivery.
type Watch struct {
	Name    string
	After   uint64 // the watch started after this revision
	Prefix  string
	Changes []Change
}

// Lease is a lease with a single key attached. No other client touches the key.
type Lease struct {
	ID, Key string
	// Until is the earliest time at which the lease may expire: its TTL after the start of
	// the last successful grant or renewal.
	Until time.Duration
}

// State is a node's checksum at an applied index.
type State struct {
	Node     string
	Index    uint64
	Checksum string
}

// History records everything that was observed of one cluster. Its methods are safe for
// concurrent use.
type History struct {
	mu sync.Mutex

	Ops     []Op
	Watches []Watch
	Leases  []Lease
	States  []State

	Sums  map[string]int // by prefix: the required total of the numbers in its keys
	Locks []Lock
}

// Lock describes a lock from package recipes and a key that only its holder writes. Each
// contender has a key under Prefix, which the recorded calls do not show, and the oldest
// key holds the lock. The number in a value of Guarded is the writer's fencing token: the
// revision that created its key.
type Lock struct{ Prefix, Guarded string }

// AddOp records a call.
func (h *History) AddOp(o Op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Ops = append(h.Ops, o)
}

// EachOp calls visit for each call recorded so far. The function must not call methods of h.
func (h *History) EachOp(visit func(Op)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, o := range h.Ops {
		visit(o)
	}
}

// AddWatch records the events of a watch that has ended.
func (h *History) AddWatch(w Watch) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Watches = append(h.Watches, w)
}

// AddLease records a lease that is no longer being renewed.
func (h *History) AddLease(l Lease) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Leases = append(h.Leases, l)
}

// AddState records the checksum of a node.
func (h *History) AddState(s State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.States = append(h.States, s)
}

// Sum requires the numbers in all keys with the prefix to add up to total whenever such
// keys exist. Each value is "NUMBER#" followed by a unique suffix.
func (h *History) Sum(prefix string, total int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.Sums == nil {
		h.Sums = make(map[string]int)
	}
	h.Sums[prefix] = total
}

// Lock requires l to provide mutual exclusion.
func (h *History) Lock(l Lock) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Locks = append(h.Locks, l)
}

// describe formats a call for the message of a violation.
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
		b.WriteString(": comparison failed")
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
