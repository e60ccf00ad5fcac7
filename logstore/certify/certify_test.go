package certify

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/internal/kit"
	"github.com/forkbikash/keyval/logstore/logstoretest"
)

// inmem is raft's own store, whose faults are known.
type inmem struct {
	*raft.InmemStore
	io.Closer
}

func stores() []Store {
	var locks sync.Map
	return []Store{
		{Name: "raft's <b>", Volatile: true, Lacks: []string{"read-only", "many", "space", "random", "delete-every-index"}, Open: func(string, logstore.Options) (logstore.Store, error) {
			return inmem{raft.NewInmemStore(), io.NopCloser(nil)}, nil
		}},
		{Name: "forgets", Lacks: []string{""}, Open: func(string, logstore.Options) (logstore.Store, error) {
			return inmem{raft.NewInmemStore(), io.NopCloser(nil)}, nil
		}},
		{Name: "locked", Open: func(dir string, _ logstore.Options) (logstore.Store, error) {
			if _, held := locks.LoadOrStore(dir, true); held {
				return nil, errors.New("already open")
			}
			return inmem{raft.NewInmemStore(), io.NopCloser(nil)}, nil
		}},
		{Name: "broken", Volatile: true, Open: func(string, logstore.Options) (logstore.Store, error) {
			return nil, errors.New("no disk")
		}},
	}
}

// Child processes re-execute this program, and must reach Scorecard immediately.
func TestMain(m *testing.M) {
	if os.Getenv("KEYVAL_CRASH_CHILD") != "" {
		_, err := logstoretest.Scorecard(append(stores(), failingTruncation()), logstoretest.ScorecardOptions{}) // in a child, it serves and does not return
		panic(err)
	}
	os.Exit(m.Run())
}

func TestRunWritesAll(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "card")
	var stdout, stderr bytes.Buffer
	if code := run([]string{"certify", "-dir", dir, "-limit", "1m", "-require", "-seeds", "1", "-cuts", "1"}, &stdout, &stderr, stores()); code != kit.ExitFailure {
		t.Errorf("with -require: got exit code %d, want %d: %s", code, kit.ExitFailure, &stderr)
	}
	for _, want := range []string{"number-miss: GetUint64 of a missing key", "broken could not be checked: open: no disk", `beginning with "`, "Advice for raft's <b>", "locked could not be checked: the store keeps its lock after Close"} {
		if !strings.Contains(stdout.String(), want) {
			t.Errorf("got %s, want it to say %q", &stdout, want)
		}
	}
	var c logstoretest.Card
	if err := json.Unmarshal(read(t, dir, "scorecard.json"), &c); err != nil {
		t.Fatal(err)
	}
	for _, r := range c.Stores[0].Rules {
		if ran := r.Outcome == logstoretest.Passed || r.Outcome == logstoretest.Broken; ran && !strings.Contains(stderr.String(), r.Rule+" (part ") {
			t.Errorf("got no line of progress for the rule %s", r.Rule)
		}
	}
	if len(c.Stores) != 4 || c.Stores[0].MeetsContract() || len(c.Stores[0].Rules) != len(logstoretest.Rules()) {
		t.Errorf("got %+v", c)
	}
	if v := c.Stores[2]; v.Passes || v.Stopped == "" || len(v.Crashes)+len(v.Findings()) > 0 || v.Rules[1].Outcome != logstoretest.Unchecked {
		t.Errorf("a store that keeps its lock: got %+v, want it stopped before any rule", v)
	}
	page := string(read(t, dir, "index.html"))
	if strings.Contains(page, "<b>") || !strings.Contains(page, "raft&#39;s &lt;b&gt;") || strings.Contains(page, "src=") {
		t.Error("the page has a name as markup, or needs other files")
	}
	badge := read(t, dir, "broken.svg")
	if err := xml.Unmarshal(badge, new(struct{})); err != nil || !bytes.Contains(badge, []byte("not checked")) {
		t.Errorf("got badge %s, error %v", badge, err)
	}
}

func TestAllowUncheckedIgnoresAdviceAndKeepsVerdict(t *testing.T) {
	lenient := stores()[0]
	lenient.Lacks = []string{"empty", "delete", "read", "many", "space", "cut", "overwrite", "restart", "random", "close"}
	dir := t.TempDir()
	var out bytes.Buffer
	if code := run([]string{"certify", "-dir", dir, "-limit", "1m", "-require", "-allow-unchecked"}, &out, &out, []Store{lenient}); code != 0 {
		t.Errorf("got exit code %d, want 0: %s", code, &out)
	}
	var c logstoretest.Card
	if err := json.Unmarshal(read(t, dir, "scorecard.json"), &c); err != nil {
		t.Fatal(err)
	}
	v := c.Stores[0]
	if v.Passes || v.Outcome != logstoretest.Unchecked || len(v.NotChecked) != 1 || len(v.Advice()) == 0 {
		t.Errorf("got %+v, want a store that is not checked, with advice", v)
	}
	for _, r := range v.Rules {
		if r.Outcome == logstoretest.Broken && !r.Advice {
			t.Errorf("got %+v, want it marked as advice", r)
		}
	}
}

// undeletable is a store that fails when its log is truncated.
type undeletable struct{ inmem }

func (undeletable) DeleteRange(_, _ uint64) error { return errors.New("cannot truncate") }

func failingTruncation() Store {
	s := Store{Name: "undeletable", Volatile: true, Open: func(string, logstore.Options) (logstore.Store, error) {
		return undeletable{inmem{raft.NewInmemStore(), io.NopCloser(nil)}}, nil
	}}
	for _, r := range logstoretest.Rules() {
		if !strings.HasPrefix("delete-prefix", r.Name) { //nolint:gocritic // Lacks holds prefixes
			s.Lacks = append(s.Lacks, r.Name)
		}
	}
	return s
}

func TestRequire(t *testing.T) {
	hidden := failingTruncation()
	hidden.Lacks = []string{""}
	for _, c := range []struct {
		name        string
		store       Store
		flags       []string
		badge, says string
	}{
		{"fault", failingTruncation(), []string{"-allow-unchecked"}, "faults found", "cannot truncate"},
		{"fault hidden by Lacks", hidden, nil, "not checked", kit.UncheckedHint},
		{"stopped", stores()[3], []string{"-allow-unchecked"}, "not checked", "no disk"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			var out bytes.Buffer
			code := run(append([]string{"certify", "-dir", dir, "-require"}, c.flags...), &out, &out, []Store{c.store})
			if code != kit.ExitFailure || !strings.Contains(out.String(), c.says) || strings.Contains(out.String(), "passes") {
				t.Errorf("got exit code %d and %s, want %d and %q", code, &out, kit.ExitFailure, c.says)
			}
			if badge := string(read(t, dir, c.store.Name+".svg")); !strings.Contains(badge, c.badge) {
				t.Errorf("got the badge %s, want %q", badge, c.badge)
			}
		})
	}
}

func read(t *testing.T, dir, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestUsage(t *testing.T) {
	for args, want := range map[string]string{
		"-stores nobody": `unknown store "nobody"`,
		"-seeds 0":       "must be positive",
		"-cuts x":        "invalid value",
		"more":           `unexpected argument "more"`,
	} {
		var stdout, stderr bytes.Buffer
		if code := run(append([]string{"certify"}, strings.Fields(args)...), &stdout, &stderr, stores()); code != kit.ExitUsage || !strings.Contains(stderr.String(), want) || strings.Count(stderr.String(), "\n") != 1 {
			t.Errorf("%s: got exit code %d, %q, want %d and a line that says %q", args, code, &stderr, kit.ExitUsage, want)
		}
	}
	var stdout bytes.Buffer
	if code := run([]string{"certify", "-h"}, &stdout, io.Discard, stores()); code != 0 || !strings.Contains(stdout.String(), "broken") {
		t.Errorf("-h: got exit code %d, %s", code, &stdout)
	}
}
