package client_test

import (
	"net/http"
	"slices"
	"testing"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

func TestRevertChangeByVersion(t *testing.T) {
	for _, tt := range []struct {
		format    uint32
		forbidden bool
		want      []string
	}{
		{11, false, []string{"/txn?"}},
		{12, false, []string{"/revert?from=a&to=c%00"}},
		{12, true, []string{"/revert?from=a&to=c%00", "/txn?"}},
	} {
		var writes []string
		n := &network{nodes: map[string]http.HandlerFunc{"a": func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/revert" || r.URL.Path == "/txn" {
				writes = append(writes, r.URL.Path+"?"+r.URL.RawQuery)
			}
			if tt.forbidden && r.URL.Path == "/revert" {
				refuses(api.Problem{Status: http.StatusForbidden, Code: "forbidden"})(w, r)
				return
			}
			says("5", map[string]any{
				"/status":   api.Status{MinVersion: tt.format},
				"/settings": api.Settings{MaxOperations: new(uint64(2))},
				"/history":  api.History{Revision: 5},
				"/diff":     api.Diff{Revision: 5, Items: []api.Difference{{Key: "a", After: &api.KeyValue{Key: "a"}}, {Key: "c", After: &api.KeyValue{Key: "c"}}}},
				"/revert":   api.Reverted{Revision: 6, Deleted: 2},
				"/txn":      api.TxnResponse{Revision: 6, Succeeded: true},
			}[r.URL.Path])(w, r)
		}}}
		done, err := n.client(t).RevertChange(t.Context(), client.Between("", ""), 5, client.RevertOptions{})
		if err != nil || done.Revision != 6 || len(done.Keys) != 2 || !slices.Equal(writes, tt.want) {
			t.Errorf("%+v: got %+v, %v and the writes %q", tt, done, err, writes)
		}
	}
}
