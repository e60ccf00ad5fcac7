package watch

import (
	"errors"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/feedtest"
)

// fill adds watches until one is refused.
func fill(group func() *Group, keys fsm.Range) (all []*Watch, err error) {
	for {
		w, err := group().Join(keys, nil)
		if err != nil {
			return all, err
		}
		all = append(all, w)
	}
}

func TestOneClientLeavesWatchesForOthers(t *testing.T) {
	h := NewHub(feedtest.New(), Limits{Watches: 1000})
	for range 2 { // leaving frees everything
		var all []*Watch
		for _, tt := range []struct {
			owner *Owner
			want  int
			err   error
		}{
			{&Owner{"a", "1"}, 800, ErrOverShare},
			{&Owner{"a", "2"}, 100, ErrOverShare},
			{&Owner{"a", "3"}, 0, ErrOverShare},
			{&Owner{"b", "4"}, 80, ErrOverShare},
			{nil, 20, ErrTooMany},
			{&Owner{"c", "5"}, 0, ErrTooMany},
		} {
			group := h.NewGroup
			if tt.owner != nil {
				group = func() *Group { return h.NewGroupFor(*tt.owner) }
			}
			got, err := fill(group, fsm.Single("a"))
			if len(got) != tt.want || !errors.Is(err, ErrTooMany) || errors.Is(err, ErrOverShare) != errors.Is(tt.err, ErrOverShare) {
				t.Errorf("%v: got %d watches and %v, want %d and %v", tt.owner, len(got), err, tt.want, tt.err)
			}
			all = append(all, got...)
		}
		for _, w := range all {
			w.Leave()
		}
		if b := &h.budget; len(b.conns)+len(b.clients) != 0 {
			t.Errorf("owners are left: %v, %v", b.conns, b.clients)
		}
	}
}

func TestMemoryBoundsWatches(t *testing.T) {
	const memory = 1 << 20
	h := NewHub(feedtest.New(), Limits{Watches: 1 << 30, Bytes: memory})
	shared, owned := h.NewGroup(), h.NewGroupFor(Owner{"a", "1"})
	charged := h.NewGroup()
	charged.Charge(memory / 16)
	for _, tt := range []struct {
		name     string
		group    func() *Group
		keys     fsm.Range
		from, to int
	}{
		{"one group", func() *Group { return shared }, fsm.Single("a"), 1000, 2000},
		{"one owner", func() *Group { return owned }, fsm.Single("a"), 800, (memory * 4 / 5) / watchBytes},
		{"long keys", func() *Group { return shared }, fsm.Single(strings.Repeat("a", memory/16)), 7, 7},
		{"a charge", func() *Group { return charged }, fsm.Single("a"), 15, 15},
		{"a group each", h.NewGroup, fsm.Single("a"), 50, memory / groupBytes},
	} {
		all, err := fill(tt.group, tt.keys)
		if len(all) < tt.from || len(all) > tt.to || !errors.Is(err, ErrTooMany) {
			t.Errorf("%s: got %d watches and %v, want %d to %d", tt.name, len(all), err, tt.from, tt.to)
		}
		for _, w := range all {
			w.Leave()
		}
		if got := h.budget.free.bytes; got != memory {
			t.Errorf("%s: %d bytes are free afterwards, want %d", tt.name, got, memory)
		}
	}
}
