package tracing

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

const (
	traceID = "4bf92f3577b34da6a3ce929d0e0e4736"
	spanID  = "00f067aa0ba902b7"
)

// An invalid traceparent is ignored: the request is served, and starts its own trace.
func TestTraceparent(t *testing.T) {
	for _, c := range []struct {
		given   string
		valid   bool
		sampled bool
	}{
		{given: "00-" + traceID + "-" + spanID + "-01", valid: true, sampled: true},
		{given: "00-" + traceID + "-" + spanID + "-00", valid: true},
		{given: "00-" + traceID + "-" + spanID + "-03", valid: true, sampled: true},
		{given: "cc-" + traceID + "-" + spanID + "-01", valid: true, sampled: true},
		{given: "cc-" + traceID + "-" + spanID + "-01-what-will-be-there", valid: true, sampled: true},
		{given: "00-" + traceID + "-" + spanID + "-01-more"},
		{given: "ff-" + traceID + "-" + spanID + "-01"},
		{given: "00-" + strings.ToUpper(traceID) + "-" + spanID + "-01"}, // which the standard forbids
		{given: "00-" + strings.Repeat("0", 32) + "-" + spanID + "-01"},
		{given: "00-" + traceID + "-" + strings.Repeat("0", 16) + "-01"},
		{given: "00-" + traceID[1:] + "-" + spanID + "-01"},
		{given: traceID + ":" + spanID + ":0:1"},
		{given: "yes"},
		{given: ""},
		{given: strings.Repeat("-", 60_000)},
	} {
		h := http.Header{}
		h.Set("TRACEPARENT", c.given)
		if got := parentOf(h); got.IsValid() != c.valid || got.IsSampled() != c.sampled {
			t.Errorf("%.80q: valid %v, sampled %v, want %v, %v", c.given, got.IsValid(), got.IsSampled(), c.valid, c.sampled)
		}
	}
}

// A tracestate is queued with each span, so a long one would waste memory.
func TestLongTracestateIsLeftOut(t *testing.T) {
	h := http.Header{}
	h.Set("traceparent", "00-"+traceID+"-"+spanID+"-01")
	h.Set("tracestate", "a=1,b=2")
	if got := parentOf(h).TraceState().String(); got != "a=1,b=2" {
		t.Errorf("got the state %q", got)
	}
	h.Add("tracestate", "c="+strings.Repeat("3", 250))
	h.Add("tracestate", "d="+strings.Repeat("4", 250)+",e="+strings.Repeat("5", 10))
	if got := parentOf(h); !got.IsSampled() || got.TraceState().Len() != 0 {
		t.Errorf("got %+v", got)
	}
}

func TestSamplingDecision(t *testing.T) {
	const sampled, not = "00-" + traceID + "-" + spanID + "-01", "00-" + traceID + "-" + spanID + "-00"
	for _, c := range []struct {
		name        string
		ratio       float64
		traceparent string
		passedOn    bool
		want        bool
	}{
		{name: "one of all", ratio: 1, want: true},
		{name: "none of all", ratio: 0},
		{name: "a client's trace", ratio: 0, traceparent: sampled, want: true},
		{name: "a client that does not want it", ratio: 1, traceparent: not},
		{name: "garbage", ratio: 1, traceparent: "garbage", want: true},
		{name: "what a follower traced", ratio: 0, traceparent: sampled, passedOn: true, want: true},
		{name: "what a follower did not", ratio: 1, passedOn: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := &http.Request{Method: http.MethodPut, Header: http.Header{}}
			if c.traceparent != "" {
				r.Header.Set("traceparent", c.traceparent)
			}
			if c.passedOn {
				r.Header.Set(api.HeaderForwardedBy, "node1")
			}
			tracer := &Tracer{ratio: c.ratio, bounds: newBounds()}
			if got := tracer.isTraced(r, parentOf(r.Header)); got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

// Clients cannot make a node send unlimited spans, and reads do not crowd out writes.
func TestTracesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracer := &Tracer{bounds: newBounds()}
		expect := func(method string, want int) {
			t.Helper()
			r := &http.Request{Method: method, Header: http.Header{}}
			r.Header.Set("traceparent", "00-"+traceID+"-"+spanID+"-01")
			traced := 0
			for range 5 * maxRate {
				if tracer.isTraced(r, parentOf(r.Header)) {
					traced++
				}
			}
			if traced != want {
				t.Errorf("%d of %s were traced, want %d", traced, method, want)
			}
		}
		expect(http.MethodGet, maxRate)
		expect(http.MethodPut, maxRate)
		expect(http.MethodGet, 0)
		time.Sleep(time.Second)
		expect(http.MethodGet, maxRate)
	})
}
