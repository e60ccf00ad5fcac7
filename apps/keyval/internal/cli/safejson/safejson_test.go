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

// Escape skips several bytes at once, so a control character must be found at each position.
func TestEscapeAtEachPosition(t *testing.T) {
	for control, escaped := range map[string]string{"\x7f": `\u007f`, "\u009b": `\u009b`, "\u202e": `\u202e`, "\xff\x7f": "\xff" + `\u007f`} {
		for n := range 17 {
			before, after := `"`+strings.Repeat("~", n), strings.Repeat("~", 16-n)+`"`
			if got, want := string(Escape([]byte(before+control+after))), before+escaped+after; got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	}
}
