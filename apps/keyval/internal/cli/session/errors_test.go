package session

import (
	"fmt"
	"testing"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/core/node"
)

func TestUnknownOutcomeIsSaidOnce(t *testing.T) {
	detail := node.ErrUnknownOutcome.Error() + ": timed out: it may have taken effect, or may yet. Check before you send it again"
	err := fmt.Errorf("%w: %w", client.ErrUnknownOutcome, &client.Error{Detail: detail})
	want := "the write may or may not have been applied: timed out. It may still take effect, so check before you send it again"
	if got := Failure(t.Context(), err).Error(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
