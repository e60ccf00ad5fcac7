package features

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/rafttransport"
)

func TestManualHasTheTables(t *testing.T) {
	page, err := os.ReadFile("../../../../../docs/custom-backends.md")
	if err != nil {
		t.Fatal(err)
	}
	text := strings.NewReplacer("`", "", "\r", "").Replace(string(page))
	for kind, features := range map[string][]feature{"log store": ofLogStores, "transport": ofTransports} {
		var want strings.Builder
		fmt.Fprintf(&want, "| feature of a %s | without it | to add it | doctor checks it |\n|---|---|---|---|\n", kind)
		for _, f := range features {
			checked := "yes"
			if f.in == nil {
				checked = "no"
			}
			fmt.Fprintf(&want, "| %s | %s | %s | %s |\n", f.name, f.cost, f.remedy, checked)
		}
		if !strings.Contains(text, want.String()+"\n") {
			t.Errorf("custom-backends.md lacks this table, apart from backquotes:\n%s", &want)
		}
	}
}

func TestCheck(t *testing.T) {
	type scrubbing struct {
		logstore.Store
		logstore.Scrubber
	}
	for _, tt := range []struct {
		name string
		got  []api.Warning
		want string // a word of each remedy
	}{
		{"plain store", CheckLogStore("x", struct{ logstore.Store }{}, false), "FileChecker Scrubber"},
		{"scrubber with -auto-rejoin", CheckLogStore("x", scrubbing{}, true), "FileChecker ErrDamaged"},
		{"Raft's transport", CheckTransport("x", new(raft.NetworkTransport)), "PeerWatcher Preconnector Switchable Locator Tunneler"},
		{"peer watcher", CheckTransport("x", struct{ rafttransport.PeerWatcher }{}), "WithPreVote Preconnector Switchable Locator Tunneler"},
	} {
		if !slices.EqualFunc(tt.got, strings.Fields(tt.want), func(w api.Warning, word string) bool { return strings.Contains(w.Remedy, word) }) {
			t.Errorf("%s: got %v, want %s", tt.name, tt.got, tt.want)
		}
	}
}
