package server

import (
	"net/url"
	"testing"

	"github.com/forkbikash/keyval/client/api/pinned"
)

func TestWaitingNodeDoesNotHideLostQuorum(t *testing.T) {
	waiting := &url.Error{Op: "Post", Err: pinned.ErrNotReady}
	if byRelevance(errNoQuorum, waiting) >= 0 {
		t.Errorf("%q does not come before %q", errNoQuorum, waiting)
	}
}
