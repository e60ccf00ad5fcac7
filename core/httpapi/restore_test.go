package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/node"
)

func TestRestoreWithAccessOutlastsRequestTimeout(t *testing.T) {
	for access, want := range map[bool]int{false: http.StatusGatewayTimeout, true: http.StatusOK} {
		synctest.Test(t, func(t *testing.T) {
			n := newFake("n1")
			n.propose = func(ctx context.Context) (fsm.Result, error) {
				if !await.Sleep(ctx, time.Minute) {
					return fsm.Result{}, node.ErrUnknownOutcome
				}
				return fsm.Result{}, nil
			}
			h := New(n, Options{})
			defer h.Close()
			if w := call(h, "POST", "/restore/1", fmt.Sprintf(`{"size":1,"access":%t}`, access)); w.Code != want {
				t.Errorf("access=%t: got %d %s, want %d", access, w.Code, w.Body, want)
			}
		})
	}
}
