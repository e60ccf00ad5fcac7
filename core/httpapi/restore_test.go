package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
)

// derivedQuotaNode has the limits of its state.
type derivedQuotaNode struct{ restoringNode }

func (n derivedQuotaNode) Status() node.Status {
	return node.Status{QuotaBytes: n.state.Settings().GetQuotaBytes(), StateBytes: n.state.Size()}
}

func TestOnlyExplicitQuotaLimitsUpload(t *testing.T) {
	quota := &pbSettings{QuotaBytes: new(uint64(4))}
	for c, accepted := range map[*pbCommand]bool{command.ConfigureDefaults(quota): true, command.Configure(quota): false} {
		n := derivedQuotaNode{restoringNode{newStateNode()}}
		for _, c := range []*pbCommand{command.SetMember(&commandpb.Member{Id: "n1", Incarnation: 1, CommandVersion: command.Version}), command.SetMinVersion(command.Version), c} {
			if r, err := n.Propose(t.Context(), c); err != nil || r.Err != nil {
				t.Fatal(err, r.Err)
			}
		}
		h := newHandler(n, testOptions{})
		dryRun, part := send(h, "POST", "/restore/1", "", `{"size":5,"dry_run":true}`), send(h, "PUT", "/restore/1?offset=0", "", "12345")
		if (dryRun.Code == http.StatusOK) != accepted || (part.Code == http.StatusOK) != accepted {
			t.Errorf("%v: got %s and %s, want accepted %t", c, dryRun.Body, part.Body, accepted)
		}
		h.stop()
	}
}

// restoredBefore returns a state that takes a restore of the upload 1 for a retry, which needs no parts.
func restoredBefore(t *testing.T) *fsm.State {
	t.Helper()
	n := restoringNode{newStateNode()}
	h := newHandler(n, testOptions{})
	defer h.stop()
	backup := call(h, "GET", "/backup", "").Body.String()
	call(h, "PUT", "/restore/1?offset=0", backup)
	if w := call(h, "POST", "/restore/1", fmt.Sprintf(`{"size":%d}`, len(backup))); w.Code != http.StatusOK {
		t.Fatalf("the first restore: %d %s", w.Code, w.Body)
	}
	return n.State()
}

func TestRestoreWithAccessOutlastsRequestTimeout(t *testing.T) {
	for access, want := range map[bool]int{false: http.StatusGatewayTimeout, true: http.StatusOK} {
		synctest.Test(t, func(t *testing.T) {
			n := newFake("n1")
			n.propose = func(ctx context.Context) (fsm.Result, error) {
				if !tick.Sleep(ctx, time.Minute) {
					return fsm.Result{}, node.ErrUnknownOutcome
				}
				return fsm.Result{}, nil
			}
			n.state = restoredBefore(t)
			h := newHandler(n, testOptions{})
			defer h.stop()
			if w := call(h, "POST", "/restore/1", fmt.Sprintf(`{"size":1,"access":%t}`, access)); w.Code != want {
				t.Errorf("access=%t: got %d %s, want %d", access, w.Code, w.Body, want)
			}
		})
	}
}
