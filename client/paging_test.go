package client_test

import (
	"net/http"
	"slices"
	"testing"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

func TestLaterPagesAreLargerByDefault(t *testing.T) {
	for _, c := range []struct {
		options []client.ReadOption
		want    []string
	}{
		{nil, []string{"", "10000"}},
		{[]client.ReadOption{client.PageSize(2)}, []string{"2", "2"}},
	} {
		var limits []string
		serve := member("leader", func(w http.ResponseWriter, r *http.Request) {
			limits = append(limits, r.URL.Query().Get("limit"))
			var page api.Keys
			if !r.URL.Query().Has("cursor") {
				page.Cursor = "next"
			}
			says("1", page)(w, r)
		})
		n := &network{nodes: map[string]http.HandlerFunc{"a": serve, "b": serve, "c": serve}}
		for _, err := range n.client(t).List(t.Context(), client.Prefix("k/"), c.options...) {
			if err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(limits, c.want) {
			t.Errorf("got the limits %q, want %q", limits, c.want)
		}
	}
}
