package doctor

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/guard"
)

func TestLostLog(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	m := Machine{Dir: t.TempDir(), LogStores: plugs.Builtin().LogStores}
	d, err := datadir.Open(m.Dir, datadir.Options{NodeID: "node0", LogStore: "bolt"})
	must(err)
	must(errors.Join(d.SetCluster("c1"), d.SetMember(true), os.MkdirAll(filepath.Join(d.SnapshotsDir(), "3-10-1"), 0o700)))
	expect := func(when, want string) {
		t.Helper()
		r := NewReport()
		_, err := m.inspect(r)
		must(err)
		got := ""
		for _, f := range r.Findings {
			if f.Code == "log-lost" {
				got = f.Message
			}
		}
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", when, got, want)
		}
	}
	setTerm := func(term uint64) {
		t.Helper()
		store, err := guard.Opener(m.LogStores["bolt"], guard.Options{})(d.LogDir(), logstore.Options{})
		must(err)
		must(errors.Join(store.SetUint64([]byte("CurrentTerm"), term), store.Close()))
	}

	expect("without files", "its Raft log is gone")
	setTerm(0)
	expect("while the node holds the directory", "")
	must(d.Close())
	expect("without a term", "its Raft log is gone")
	setTerm(3)
	expect("after an install", "")
	must(os.Remove(filepath.Join(d.LogDir(), "raft.db")))
	expect("without the store's file", "keyval log verify")
}
