//go:build unix

package httpapi

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// BenchmarkEnforced serves the same requests on a node without access control and on one with it,
// in alternating turns. It reports the ratio of their CPU times. Those include the client's, which
// is about half.
func BenchmarkEnforced(b *testing.B) {
	open, closed := newSecured(b), newSecured(b)
	open.change(b, command.Enforce(false))
	for _, s := range []*secured{open, closed} {
		s.setPassword(b, "secret")
		n := &applyingNode{stateNode: s.stateNode}
		s.atLeader = serveHandler(b, newHandler(n, s.options(n)))
	}
	bare := mux.Fields(nil).With("Accept", api.TypeBytes)
	for _, kind := range []struct {
		name, method string
		fields       mux.Fields
		password     bool
		each         int
	}{
		{"read", http.MethodGet, bare, false, 400},
		{"read-with-password", http.MethodGet, bare, true, 400},
		{"write", http.MethodPut, nil, false, 400},
		{"read-on-stream", http.MethodGet, bare, false, 10_000},
		{"write-on-stream", http.MethodPut, nil, false, 10_000},
	} {
		b.Run(kind.name, func(b *testing.B) {
			var turns []func()
			for _, s := range []*secured{open, closed} {
				headers := headerOf(s.bearer["anna"])
				if kind.password {
					headers = headerOf(basic("anna", "secret"))
				}
				if strings.HasSuffix(kind.name, "-on-stream") {
					turns = append(turns, streamTurn(b, s, headers, mux.Operation{Method: kind.method, Target: "/key/a", Fields: kind.fields}, kind.each))
				} else {
					turns = append(turns, requestTurn(b, s, headers, kind.method, kind.each))
				}
			}
			for _, turn := range turns { // connects, and has the password checked
				turn()
			}
			var took [2]time.Duration
			for i := 0; b.Loop(); i++ {
				for j := range turns {
					at := (i + j) % 2
					began := processorTime(b)
					turns[at]()
					took[at] += processorTime(b) - began
				}
			}
			b.ReportMetric(float64(took[0].Nanoseconds())/float64(b.N*kind.each), "open-ns/op")
			b.ReportMetric(took[1].Seconds()/took[0].Seconds(), "enforced/open")
		})
	}
}

// applyingNode does not remember what was proposed.
type applyingNode struct{ stateNode }

func (n *applyingNode) Propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error) {
	results, err := n.ProposeAll(ctx, []*commandpb.Command{c})
	return results[0], err
}

func (n *applyingNode) ProposeAll(_ context.Context, commands []*commandpb.Command) ([]fsm.Result, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	index, term := n.state.Index()
	return n.state.ApplyEntry(fsm.Entry{Index: index + 1, Term: term, Commands: commands}, nil), nil
}

func requestTurn(b *testing.B, s *secured, headers http.Header, method string, each int) func() {
	headers.Set("Accept", api.TypeBytes)
	transport := &http.Transport{}
	b.Cleanup(transport.CloseIdleConnections)
	return func() {
		for range each {
			r, err := http.NewRequest(method, s.atLeader.URL+"/key/a", nil)
			if err != nil {
				b.Fatal(err)
			}
			r.Header = headers
			resp, err := transport.RoundTrip(r)
			if err != nil || resp.StatusCode != http.StatusOK {
				b.Fatal(resp, err)
			}
			_, _ = io.Copy(io.Discard, resp.Body)
			_ = resp.Body.Close()
		}
	}
}

func streamTurn(b *testing.B, s *secured, headers http.Header, o mux.Operation, each int) func() {
	c, err := mux.Open(b.Context(), &http.Transport{}, s.atLeader.URL, headers)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(c.Abort)
	return func() {
		const callers = 64
		var calling sync.WaitGroup
		for range callers {
			calling.Go(func() {
				for range each / callers {
					o := o
					if r, err := c.Do(b.Context(), &o, time.Time{}); err != nil || r.Status != http.StatusOK {
						b.Errorf("%d, %v", r.Status, err)
					}
				}
			})
		}
		calling.Wait()
	}
}

func processorTime(b *testing.B) time.Duration {
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		b.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
