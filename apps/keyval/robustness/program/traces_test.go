//go:build long

package program_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	spans "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// collector receives traces like an OpenTelemetry collector.
type collector struct {
	*httptest.Server
	mu   sync.Mutex
	got  []*spans.Span
	node map[*spans.Span]string // the node that sent each span
	raw  []byte
}

func newCollector(t *testing.T) *collector {
	c := &collector{node: map[*spans.Span]string{}}
	c.Server = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		var all spans.TracesData
		if err != nil || r.URL.Path != "/v1/traces" || proto.Unmarshal(body, &all) != nil {
			t.Errorf("%s %s brought no traces: %v", r.Method, r.URL, err)
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.raw = append(c.raw, body...)
		for _, of := range all.ResourceSpans {
			node := ""
			for _, a := range of.Resource.Attributes {
				if a.Key == "service.instance.id" {
					node = a.Value.GetStringValue()
				}
			}
			for _, scope := range of.ScopeSpans {
				for _, s := range scope.Spans {
					c.got = append(c.got, s)
					c.node[s] = node
				}
			}
		}
	}))
	t.Cleanup(c.Close)
	return c
}

// below lists the descendants of a span, one per line, each after its parent.
func (c *collector) below(parent []byte, indent string) string {
	var all []string
	for _, s := range c.got {
		if bytes.Equal(s.ParentSpanId, parent) {
			all = append(all, indent+s.Name+" at "+c.node[s]+"\n"+c.below(s.SpanId, indent+"  "))
		}
	}
	slices.Sort(all)
	return strings.Join(all, "")
}

// A write through a follower produces one trace, with each node's spans in the right place.
func TestTraceOfWrite(t *testing.T) {
	t.Parallel()
	to := newCollector(t)
	c := startCluster(t, "", 3, "-trace-endpoint="+to.URL, "-trace-ratio=0")
	c.members(c.nodes...)
	leader, follower := c.leader(), c.follower()

	const trace, parent = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	r, err := http.NewRequest(http.MethodPut, "http://"+follower.HTTP+"/key/name-of-a-key", strings.NewReader("the value"))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("traceparent", "00-"+trace+"-"+parent+"-01")
	resp, err := c.http.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("the write was answered with %s", resp.Status)
	}

	want := fmt.Sprintf(`PUT /key/{key} at %[1]s
  forward to leader at %[1]s
    PUT /key/{key} at %[2]s
      applied at %[2]s
      gathered at %[2]s
      replicated at %[2]s
        stored on node0 at %[2]s
        stored on node1 at %[2]s
        stored on node2 at %[2]s
`, follower.ID, leader.ID)
	begins, _ := hex.DecodeString(parent)
	await(t, "the trace", func() error {
		to.mu.Lock()
		defer to.mu.Unlock()
		if got := to.below(begins, ""); got != want {
			return fmt.Errorf("it is\n%s want\n%s", got, want)
		}
		return nil
	})
	to.mu.Lock()
	defer to.mu.Unlock()
	for _, s := range to.got {
		if hex.EncodeToString(s.TraceId) != trace {
			t.Errorf("%s belongs to the trace %x", s.Name, s.TraceId)
		}
		if s.EndTimeUnixNano < s.StartTimeUnixNano {
			t.Errorf("%s ended before it began", s.Name)
		}
	}
	for _, secret := range []string{"name-of-a-key", "the value"} {
		if bytes.Contains(to.raw, []byte(secret)) {
			t.Errorf("the collector was told %q", secret)
		}
	}
}
