//go:build long

package program_test

import (
	"bufio"
	"context"
	"fmt"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// eventSource behaves like a browser's EventSource (HTML standard, section 9.2). It reconnects after a
// broken connection or the end of a stream, and closes permanently on any other failure.
type eventSource struct {
	http   *http.Client
	url    string
	lastID string
	retry  time.Duration
}

type sourceEvent struct{ id, kind, data string }

// run delivers events until ctx is done. The error explains why the source closed.
func (s *eventSource) run(ctx context.Context, events chan<- sourceEvent) error {
	for s.retry = time.Second; ctx.Err() == nil; time.Sleep(s.retry) {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url, nil)
		if err != nil {
			return err
		}
		r.Header.Set("Accept", "text/event-stream")
		r.Header.Set("Cache-Control", "no-cache")
		if s.lastID != "" {
			r.Header.Set("Last-Event-ID", s.lastID)
		}
		resp, err := s.http.Do(r)
		if err != nil {
			continue
		}
		media, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
		if resp.StatusCode != http.StatusOK || media != "text/event-stream" {
			_ = resp.Body.Close()
			return fmt.Errorf("failed for good: %s, %s", resp.Status, media)
		}
		s.read(ctx, bufio.NewScanner(resp.Body), events)
		_ = resp.Body.Close()
	}
	return nil
}

// read parses one stream. Each stream starts with an empty ID, which a blank line then makes the last
// event ID.
func (s *eventSource) read(ctx context.Context, lines *bufio.Scanner, events chan<- sourceEvent) {
	var e sourceEvent
	for lines.Scan() {
		field, value, _ := strings.Cut(lines.Text(), ":")
		value = strings.TrimPrefix(value, " ")
		switch {
		case lines.Text() == "":
			s.lastID = e.id
			if e.data != "" {
				e.data = strings.TrimSuffix(e.data, "\n")
				select {
				case events <- e:
				case <-ctx.Done():
				}
			}
			e = sourceEvent{id: e.id}
		case field == "event":
			e.kind = value
		case field == "data":
			e.data += value + "\n"
		case field == "id" && !strings.Contains(value, "\x00"):
			e.id = value
		case field == "retry":
			if ms, err := strconv.ParseUint(value, 10, 31); err == nil {
				s.retry = time.Duration(ms) * time.Millisecond
			}
		}
	}
}

// A browser's EventSource resumes without a gap after its node is stopped or killed, even if it
// reconnects before the node can serve.
func TestEventSourceSurvivesRestarts(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3, fast...)
	n, other := c.nodes[0], c.nodes[1]
	other.put("a", "0")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	events, closed := make(chan sourceEvent), make(chan error, 1)
	go func() {
		s := &eventSource{http: &http.Client{Transport: c.http.Transport}, url: "http://" + n.HTTP + "/watch?key=a&since=0"}
		closed <- s.run(ctx, events)
	}()
	await := func(kind, text string) {
		t.Helper()
		for {
			select {
			case e := <-events:
				if e.kind != kind {
					continue
				}
				if !strings.Contains(e.data, text) {
					t.Fatalf("got %+v, want %s", e, text)
				}
				return
			case err := <-closed:
				t.Fatalf("the source is closed before %s: %v", text, err)
			}
		}
	}
	await(api.EventPut, `"value":"0"`)
	n.Signal(t, syscall.SIGTERM)
	<-n.Exited
	other.put("a", "1")
	n.start()
	await(api.EventPut, `"value":"1"`)
	for _, each := range c.nodes {
		each.Kill()
	}
	n.start() // without the others, it has no leader
	await(api.EventError, `"status":503`)
	for _, each := range c.nodes[1:] {
		each.start()
	}
	other.put("a", "2")
	await(api.EventPut, `"value":"2"`)
	cancel()
	if err := <-closed; err != nil {
		t.Error(err)
	}
}
