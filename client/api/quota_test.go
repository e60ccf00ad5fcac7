package api_test

import (
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestRedactedHidesSizeOfNamelessPrefix(t *testing.T) {
	w := api.PrefixWarning{Kind: api.PrefixFull, Message: "uses 95 % of its quota of 7MiB"}
	for _, mayReadAll := range []bool{false, true} {
		got := w.Redacted(func(string) bool { return mayReadAll }).String()
		if strings.Contains(got, "7MiB") != mayReadAll {
			t.Errorf("may read all keys: %v: got %q", mayReadAll, got)
		}
	}
}
