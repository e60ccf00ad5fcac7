package client_test

import (
	"io"
	"net/http"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestTimelineSkipsOlderNodes(t *testing.T) {
	older := func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, `{"code":"not_found"}`)
	}
	n := &network{nodes: map[string]http.HandlerFunc{"a": older, "b": older, "c": func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"events":[{"kind":"backup"}]}`)
	}}}
	c := n.client(t)
	for range 3 { // each node is asked first once
		if got, err := c.Timeline(t.Context(), api.TimelineQuery{}); err != nil || len(got.Events) != 1 {
			t.Errorf("got %+v, %v, want the event of c", got, err)
		}
	}
	n.set("c", older)
	if _, err := c.Timeline(t.Context(), api.TimelineQuery{}); err == nil {
		t.Error("got no error from older nodes only")
	}
}

func TestTimelinePrefersSideWithLeader(t *testing.T) {
	members := func(list string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"members":[`+list+`]}`) }
	}
	majority := members(`{"id":"b","leader":"b"},{"id":"a","error":"timed out"}`)
	minority := members(`{"id":"a"},{"id":"b","error":"timed out"}`)
	n := &network{nodes: map[string]http.HandlerFunc{"a": minority, "b": majority, "c": minority}}
	c := n.client(t)
	for _, want := range []string{"b", "a"} {
		for range 3 { // each node is asked first once
			if got, err := c.Timeline(t.Context(), api.TimelineQuery{}); err != nil || got.Members[0].ID != want {
				t.Errorf("got %+v, %v, want the timeline of %s", got, err, want)
			}
		}
		n.set("b", minority)
	}
}
