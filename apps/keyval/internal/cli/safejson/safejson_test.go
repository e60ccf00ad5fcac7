package safejson

import (
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestWriteLineMatchesEncoder(t *testing.T) {
	kv := api.KeyValue{Key: "<a>", Value: []byte("é\x7f\u009b\u202e\u2028.")}
	for _, v := range []any{kv, api.Event{KeyValue: kv}, &api.Change{Before: &kv, After: &kv}, api.Difference{After: &kv}, api.Keys{Items: []api.KeyValue{kv}}} {
		var got, want strings.Builder
		if err := NewEncoder(&want).Encode(v); err != nil {
			t.Fatal(err)
		}
		if err := WriteLine(&got, v); err != nil || got.String() != want.String() || !strings.Contains(got.String(), `"é\u007f\u009b\u202e\u2028."`) {
			t.Errorf("got %s, %v, want %s with escapes", &got, err, &want)
		}
	}
}
