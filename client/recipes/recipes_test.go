package recipes_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/internal/fake"
)

// line is one client's connection to the store, which the test can cut.
type line struct {
	*fake.Store
	cut       atomic.Bool
	compacted atomic.Bool  // the history that watches ask for is gone
	sent      atomic.Int32 // requests
	lists     atomic.Int32 // listings of a whole queue
}

func (l *line) RoundTrip(r *http.Request) (*http.Response, error) {
	l.sent.Add(1)
	if l.cut.Load() {
		return nil, errors.New("connection refused")
	}
	if r.URL.Path == "/watch" && l.compacted.Load() {
		time.Sleep(time.Second)
		refusal := `{"status":410,"code":"compacted"}`
		return &http.Response{StatusCode: http.StatusGone, Body: io.NopCloser(strings.NewReader(refusal)), Request: r}, nil
	}
	if r.URL.Path == "/keys" && !r.URL.Query().Has("newest_before") {
		l.lists.Add(1)
	}
	return l.Store.RoundTrip(r)
}

func connect(t *testing.T, s *fake.Store) (*client.Client, *line) {
	t.Helper()
	l := &line{Store: s}
	c, err := client.New([]string{"a"}, client.Options{Transport: l})
	if err != nil {
		t.Fatal(err)
	}
	return c, l
}
