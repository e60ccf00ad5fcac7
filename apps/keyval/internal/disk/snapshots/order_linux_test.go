package snapshots

import (
	"testing"

	"github.com/forkbikash/keyval/storage/synctrace"
)

// An older snapshot goes only when a newer one is durable, with the files that they share.
func TestSyncsInOrder(t *testing.T) {
	synctrace.Run(t, `\.tmp(/|$)|permTest$`, func(base string) {
		s := mustOpenSharing(t, base, 1000, func(bool) error { return nil })
		synctrace.Durable(t, "Open returns")
		for index := uint64(1); index <= 5; index++ {
			if _, err := writeState(s, index, stateAt(index)); err != nil {
				t.Fatal(err)
			}
			synctrace.Durable(t, "Close returns")
		}
		if _, err := writeState(s, 60, stateAt(60)); err != nil {
			t.Fatal(err)
		}
		if done, err := s.Purge(60); !done || err != nil {
			t.Fatalf("Purge: got %t, %v; want it done", done, err)
		}
	})
}
