package backend

import (
	"testing"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/walstore"
)

func TestDefaultLogStore(t *testing.T) {
	for _, tt := range []struct {
		name, goos    string
		remove, added []string
		want          string
	}{
		{name: "Linux", goos: "linux", want: "wal"},
		{name: "macOS", goos: "darwin", want: "wal"},
		{name: "Windows", goos: "windows", want: "bolt"},
		{name: "another store added", goos: "linux", added: []string{"mine"}, want: "wal"},
		{name: "without wal", goos: "linux", remove: []string{"wal"}, want: "bolt"},
		{name: "without bolt", goos: "linux", remove: []string{"bolt"}, want: "wal"},
		{name: "bolt overridden", goos: "linux", added: []string{"bolt"}, want: "bolt"},
		{name: "both overridden", goos: "linux", added: []string{"bolt", "wal"}, want: "wal"},
	} {
		p := Table{LogStores: map[string]logstore.Opener{"bolt": boltstore.Open, "wal": walstore.Open}}
		for _, name := range tt.remove {
			delete(p.LogStores, name)
		}
		for _, name := range tt.added {
			p.LogStores[name] = memstore.Open
		}
		if got := p.defaultLogStore(tt.goos); got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}
