//go:build long

package httpapi

import (
	"fmt"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

func TestOversizedRevertIsNotProposed(t *testing.T) {
	n := newStateNode()
	for key := 0; key <= fsm.MaxRevertKeys; {
		puts := make([]*commandpb.Mutation, 10_000)
		for i := range puts {
			puts[i] = command.Put(fmt.Appendf(nil, "a%07d", key), nil)
			key++
		}
		if r, err := n.Propose(t.Context(), command.Write(puts...)); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	written := n.proposed()
	run(t, newHandler(n, testOptions{}), []step{{"POST", "/revert?prefix=a", "", `{"to_revision":0}`, 413, api.CodeRevertTooLarge, ""}})
	if got := n.proposed(); got != written {
		t.Errorf("got %d proposals, want the %d writes", got, written)
	}
}
