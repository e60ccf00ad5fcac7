package client_test

import (
	"io"
	"net/http"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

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
