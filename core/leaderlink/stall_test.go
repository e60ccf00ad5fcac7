package leaderlink

import (
	"context"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
)

func TestStalledStreamIsReplaced(t *testing.T) {
	for name, waits := range map[string]bool{"its caller waits": true, "its caller gives up": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				leader, n := newPipeMember(t, "n1"), newFake("n1:1")
				l := New(n, "c1", func(context.Context, string, string) (net.Conn, error) { return leader.dial() })
				defer l.Close()
				large := func() {
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					if !waits {
						time.AfterFunc(time.Millisecond, cancel)
					}
					_, err := l.Do(ctx, n.peer, &mux.Operation{Method: http.MethodPut, Target: "/stall/20s", Body: make([]byte, 2000)})
					if waits && err != nil {
						t.Errorf("a slow write: %v", err)
					}
				}
				for _, after := range []time.Duration{2 * time.Second, time.Millisecond} { // the second is diverted
					go large()
					time.Sleep(after)
					began := time.Now()
					if _, err := l.Do(t.Context(), n.peer, put()); err != nil || time.Since(began) > 0 {
						t.Errorf("%v after a large write: got %v after %v, want success at once", after, err, time.Since(began))
					}
				}
				time.Sleep(time.Minute)
			})
		})
	}
}
