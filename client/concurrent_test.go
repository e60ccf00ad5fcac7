package client_test

import (
	"errors"
	"net/http"
	"testing"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/internal/fake"
)

// Another client writes a key after a revert has read the history, and before it sends its transaction.
func TestRevertChangeKeepsConcurrentWrite(t *testing.T) {
	old, written := &api.KeyValue{Value: []byte("old")}, &api.KeyValue{Value: []byte("new")}
	for name, d := range map[string]api.Difference{
		"deleted": {Key: "a", Before: old},
		"changed": {Key: "a", Before: old, After: written},
		"created": {Key: "a", After: written},
	} {
		// A single key may be written without a transaction.
		for _, items := range [][]api.Difference{{d}, {d, {Key: "b", Before: old}}} {
			store := fake.New()
			other, err := client.New([]string{"a"}, client.Options{Transport: store})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(other.Close)
			reverted, err := other.Put(t.Context(), map[bool]string{true: "a", false: "unrelated"}[d.After != nil], written.Value)
			if err != nil {
				t.Fatal(err)
			}
			n := &network{nodes: map[string]http.HandlerFunc{"a": func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodGet {
					if _, err := other.Put(r.Context(), "a", []byte("other")); err != nil {
						t.Error(err)
					}
					store.ServeHTTP(w, r)
					return
				}
				says("1", map[string]any{
					"/status":   api.Status{MinVersion: api.RevertChangeVersion - 1},
					"/settings": api.Settings{MaxOperations: new(uint64(2)), MaxKeyBytes: new(uint64(9)), MaxValueBytes: new(uint64(9))},
					"/history":  api.History{Revision: reverted.Revision},
					"/diff":     api.Diff{Revision: reverted.Revision, Items: items},
				}[r.URL.Path])(w, r)
			}}}
			_, err = n.client(t).RevertChange(t.Context(), client.Between("", ""), reverted.Revision, client.RevertOptions{})
			if got, _ := other.Get(t.Context(), "a"); !errors.Is(err, client.ErrConflict) || string(got.Value) != "other" {
				t.Errorf("%s, with %d keys: got %v and the value %q, want a conflict and the other client's value", name, len(items), err, got.Value)
			}
		}
	}
}
