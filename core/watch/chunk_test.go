package watch

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/feedtest"
)

func join(t *testing.T, h *Hub, keys fsm.Range) *Watch {
	t.Helper()
	w, err := h.Join(keys, &fsm.Position{})
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// Each change is encoded once per API, however many watches read it.
func TestChunksAreShared(t *testing.T) {
	n := feedtest.New()
	h := NewHub(n, Limits{Watches: 10})
	encoded := 0
	lines := h.NewChunks(func(b []byte, e fsm.Event) ([]byte, error) {
		encoded++
		return fmt.Appendln(b, e.Key), nil
	})
	others := h.NewChunks(func(b []byte, e fsm.Event) ([]byte, error) { return append(b, e.Value.Bytes()...), nil })
	n.Put(t, "a1", "b", "a2")
	watches := []*Watch{join(t, h, fsm.Prefix("a")), join(t, h, fsm.Prefix("a"))}
	for _, w := range watches {
		if c := lines.Read(w, w.At()); c.Err != nil || string(c.Text) != "a1\na2\n" || c.Next != (fsm.Position{Revision: 1}) {
			t.Errorf("got %q, at %+v, %v", c.Text, c.Next, c.Err)
		}
		if c := others.Read(w, w.At()); string(c.Text) != "value of a1value of a2" {
			t.Errorf("the other encoding: got %q", c.Text)
		}
		if c := lines.Read(w, fsm.Position{Revision: n.Revision()}); len(c.Text) > 0 || c.Err != nil {
			t.Errorf("behind the last change: got %q, %v", c.Text, c.Err)
		}
	}
	if encoded != 2 {
		t.Errorf("%d events were encoded, want 2", encoded)
	}
	for _, w := range watches {
		w.Leave()
	}
	if lines.bytes != 0 || len(lines.cache) != 0 {
		t.Errorf("%d bytes are retained with no reader", lines.bytes)
	}
}

func TestSlowWatchesShareOneBatch(t *testing.T) {
	n := feedtest.New()
	h := NewHub(n, Limits{Watches: 10})
	lines := h.NewChunks(func(b []byte, e fsm.Event) ([]byte, error) { return fmt.Appendln(b, e.Key), nil })
	fast, other := join(t, h, fsm.Prefix("a")), join(t, h, fsm.Prefix("a"))
	defer fast.Leave()
	defer other.Leave()
	for revision, key := range []string{"a1", "a2", "a3"} {
		n.Put(t, key)
		lines.Read(fast, fsm.Position{Revision: uint64(revision)})
	}
	h.NewGroup().CatchUp()
	first, second := join(t, h, fsm.Prefix("a")), join(t, h, fsm.Prefix("a"))
	defer first.Leave()
	defer second.Leave()
	if c := lines.Read(first, first.At()); string(c.Text) != "a1\na2\na3\n" || lines.Read(second, second.At()) != c {
		t.Errorf("got %q, want all three changes, in the same chunk for both watches", c.Text)
	}
	// A long chunk is worth sharing, however far behind its readers are.
	long := h.NewChunks(func(b []byte, _ fsm.Event) ([]byte, error) { return append(b, make([]byte, ChunkBytes+1)...), nil })
	if long.Read(fast, fast.At()) != long.Read(first, first.At()) {
		t.Error("a full chunk was encoded again")
	}
}

// A chunk that was just filled is as long as it can be, even if it is short.
func TestFreshChunkIsEncodedOnce(t *testing.T) {
	n := feedtest.New()
	h := NewHub(n, Limits{Watches: 10})
	encoded := 0
	dots := h.NewChunks(func(b []byte, _ fsm.Event) ([]byte, error) {
		encoded++
		return append(b, '.'), nil
	})
	for range chunkEvents + 1 {
		n.Put(t, "a")
	}
	first, second := join(t, h, fsm.Prefix("a")), join(t, h, fsm.Prefix("a"))
	defer first.Leave()
	defer second.Leave()
	if c := dots.Read(first, first.At()); len(c.Text) != chunkEvents || encoded != chunkEvents {
		t.Errorf("the chunk has %d events, and %d were encoded; want %d", len(c.Text), encoded, chunkEvents)
	}
}

func TestChunkLargerThanCacheIsShared(t *testing.T) {
	n := feedtest.New()
	h := NewHub(n, Limits{Watches: 10})
	large := h.NewChunks(func(b []byte, _ fsm.Event) ([]byte, error) { return append(b, make([]byte, chunkCacheBytes+1)...), nil })
	first, second := join(t, h, fsm.Prefix("a")), join(t, h, fsm.Prefix("a"))
	defer first.Leave()
	defer second.Leave()
	for revision := range uint64(2) {
		n.Put(t, "a")
		if after := (fsm.Position{Revision: revision}); large.Read(first, after) != large.Read(second, after) || len(large.cache) != 1 {
			t.Errorf("the watches have read different chunks, or %d are kept; want one", len(large.cache))
		}
	}
}

// Kubernetes has one watch for each range.
func TestChunksOfOneWatchAreNotKept(t *testing.T) {
	n := feedtest.New()
	h := NewHub(n, Limits{Watches: 10})
	lines := h.NewChunks(func(b []byte, e fsm.Event) ([]byte, error) { return fmt.Appendln(b, e.Key), nil })
	n.Put(t, "a", "b")
	for _, key := range []string{"a", "b"} {
		w := join(t, h, fsm.Prefix(key))
		defer w.Leave()
		if c := lines.Read(w, w.At()); c.Err != nil || string(c.Text) != key+"\n" {
			t.Errorf("the watch of %s got %q, %v", key, c.Text, c.Err)
		}
	}
	if len(lines.cache) != 0 {
		t.Errorf("%d chunks are kept, which no other watch can read", len(lines.cache))
	}
}

// Chunks respect their size limit, and the next one continues with the next event.
func TestChunksFollowEachOther(t *testing.T) {
	n := feedtest.New()
	h := NewHub(n, Limits{Watches: 10})
	var want []string
	for i := range 2 * chunkEvents {
		want = append(want, fmt.Sprintf("%04d", i))
	}
	n.Put(t, want...)
	n.Put(t, want...)
	w := join(t, h, fsm.Range{})
	defer w.Leave()
	padding := strings.Repeat(".", 1000)
	long := h.NewChunks(func(b []byte, e fsm.Event) ([]byte, error) { return fmt.Appendln(b, e.Key+padding), nil })
	var got []string
	for at := w.At(); at != (fsm.Position{Revision: 2}); {
		c := long.Read(w, at)
		if c.Err != nil || len(c.Text) == 0 || len(c.Text) > ChunkBytes+1100 {
			t.Fatalf("at %+v: got %d bytes, %v", at, len(c.Text), c.Err)
		}
		got = append(got, strings.Fields(strings.ReplaceAll(string(c.Text), padding, ""))...)
		at = c.Next
	}
	if !slices.Equal(got, slices.Concat(want, want)) {
		t.Errorf("got %d events, want each of %d twice, in order", len(got), len(want))
	}
}

func TestEventThatCannotBeEncoded(t *testing.T) {
	n := feedtest.New()
	h := NewHub(n, Limits{Watches: 10})
	unfit := errors.New("unfit")
	chunks := h.NewChunks(func(b []byte, _ fsm.Event) ([]byte, error) { return b, unfit })
	n.Put(t, "a")
	w := join(t, h, fsm.Range{})
	defer w.Leave()
	if c := chunks.Read(w, w.At()); !errors.Is(c.Err, unfit) {
		t.Errorf("got %v, want %v", c.Err, unfit)
	}
}

// For an API that sends the changes of a revision together, a chunk that starts within one ends
// with it.
func TestChunksOfWholeRevisions(t *testing.T) {
	n := feedtest.New()
	h := NewHub(n, Limits{Watches: 10})
	var many []string
	for i := range chunkEvents + 10 {
		many = append(many, fmt.Sprintf("%04d", i))
	}
	n.Put(t, many...)
	n.Put(t, "next")
	n.Put(t, "last")
	w := join(t, h, fsm.Range{})
	defer w.Leave()
	c := h.NewRevisions(func(b []byte, e fsm.Event) ([]byte, error) { return fmt.Appendln(b, e.Key), nil })
	first := c.Read(w, w.At())
	if first.Next != (fsm.Position{Revision: 1, N: chunkEvents}) || first.Last != 1 {
		t.Errorf("the first chunk ends at %+v, with a change of revision %d", first.Next, first.Last)
	}
	rest := c.Read(w, first.Next)
	if want := strings.Join(many[chunkEvents:], "\n") + "\n"; string(rest.Text) != want || rest.Next != (fsm.Position{Revision: 1}) {
		t.Errorf("the rest of the revision: got %q, at %+v, want %q", rest.Text, rest.Next, want)
	}
	if all := c.Read(w, rest.Next); string(all.Text) != "next\nlast\n" || all.Last != 3 {
		t.Errorf("behind it: got %q, up to revision %d", all.Text, all.Last)
	}
	if some := c.ReadUpTo(w, rest.Next, 2); string(some.Text) != "next\n" || some.Next != (fsm.Position{Revision: 2}) {
		t.Errorf("up to revision 2: got %q, at %+v", some.Text, some.Next)
	}
}

// A purge relies on the history being the only source of old values.
func TestCacheDoesNotOutliveHistory(t *testing.T) {
	n := feedtest.New()
	h := NewHub(n, Limits{Watches: 10})
	values := h.NewChunks(func(b []byte, e fsm.Event) ([]byte, error) { return append(b, e.Value.Bytes()...), nil })
	n.Put(t, "secret")
	n.Put(t, "secret")
	first, second := join(t, h, fsm.Range{}), join(t, h, fsm.Range{})
	if c := values.Read(first, first.At()); c.Err != nil || c != values.Read(second, second.At()) {
		t.Errorf("the chunk is not shared, or has the error %v", c.Err)
	}
	n.Apply(t, command.Compact(1))
	if c := values.Read(second, second.At()); len(c.Text) > 0 || !errors.As(c.Err, new(*fsm.CompactedError)) {
		t.Errorf("got %q and error %v, want a CompactedError", c.Text, c.Err)
	}
	first.Leave()
	second.Leave()
}

// countingFeed counts the changes that were read.
type countingFeed struct {
	*feedtest.Feed
	read int
}

func (f *countingFeed) Events(r fsm.Range, after fsm.Position, limit int) ([]fsm.Event, fsm.Position, error) {
	events, next, err := f.Feed.Events(r, after, limit)
	f.read += len(events)
	return events, next, err
}

// A replay reads few changes that do not fit in its chunks, and a chunk outlasts the encoding of the next.
func TestReplayReadsChangesAboutOnce(t *testing.T) {
	const changes = 2000
	n := &countingFeed{Feed: feedtest.New()}
	h := NewHub(n, Limits{Watches: 1})
	encode := func(b []byte, key string) []byte { return fmt.Appendf(b, "%1000s", key) }
	lines := h.NewChunks(func(b []byte, e fsm.Event) ([]byte, error) { return encode(b, e.Key), nil })
	var want []byte
	for i := range changes {
		n.Put(t, fmt.Sprint(i))
		want = encode(want, fmt.Sprint(i))
	}
	w := join(t, h, fsm.Range{})
	defer w.Leave()
	var texts [][]byte
	for at := w.At(); at.Revision < changes; {
		c := lines.Read(w, at)
		texts, at = append(texts, c.Text), c.Next
	}
	if !slices.Equal(slices.Concat(texts...), want) {
		t.Error("the chunks do not have all changes in order")
	}
	if n.read > 2*changes {
		t.Errorf("%d changes were read, want at most %d", n.read, 2*changes)
	}
}
