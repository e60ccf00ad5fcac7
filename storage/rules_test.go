package storage_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/logstoretest"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/pebblestore"
	"github.com/forkbikash/keyval/storage/walstore"
)

var durable = []struct {
	name string
	open logstore.Opener
}{
	{"bolt", boltstore.Open},
	{"wal", set(walstore.Open, "segment=64KiB")},
	{"pebble", pebblestore.Open},
}

// set opens with arg, unless the rule is about settings.
func set(open logstore.Opener, arg string) logstore.Opener {
	return func(dir string, o logstore.Options) (logstore.Store, error) {
		if o.Arg == "" {
			o.Arg = arg
		}
		return open(dir, o)
	}
}

func guarded(open logstore.Opener) logstore.Opener { return guard.Opener(open, guard.Options{}) }

// Our stores' errors name the directory or the accepted settings.
func TestOpenErrorsNameDirectoryOrSettings(t *testing.T) {
	for name, open := range map[string]logstore.Opener{"bolt": boltstore.Open, "wal": walstore.Open, "pebble": pebblestore.Open} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s, err := open(dir, logstore.Options{})
			if err != nil {
				t.Fatal(err)
			}
			for _, o := range []logstore.Options{{}, {ReadOnly: true}} {
				if _, err := open(dir, o); err == nil || !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), "already open") {
					t.Errorf("opened again with %+v: got %v, want it to say that %s is already open", o, err, dir)
				}
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
			missing := filepath.Join(dir, "missing")
			if _, err := open(missing, logstore.Options{}); err == nil || !strings.Contains(err.Error(), missing) {
				t.Errorf("got %v, want it to name %s", err, missing)
			}
			if _, err := open(dir, logstore.Options{Arg: "no-such=1"}); err == nil || !strings.Contains(err.Error(), "it takes") {
				t.Errorf("got %v, want it to say which settings it takes", err)
			}
		})
	}
}

// TestRules checks every engine, with the default guard, against the rules that are quick.
// TestRulesAtRandom and TestRulesInAllModes cover the rest, and other settings and modes.
func TestRules(t *testing.T) {
	t.Run("mem", func(t *testing.T) { checkRules(t, guardedMem, true) })
	for _, tc := range durable {
		t.Run(tc.name, func(t *testing.T) { checkRules(t, guarded(tc.open), false) })
	}
}

func guardedMem(dir string, o logstore.Options) (logstore.Store, error) {
	return wrappedBy(memstore.Open, func(s logstore.Store) logstore.Store { return guard.Wrap(s, nil) })(dir, o)
}

// checkRules is logstoretest.Run in this process, without the rules about large logs. A durable store
// is also spared the random rule, which takes seconds on a disk.
func checkRules(t *testing.T, open logstore.Opener, volatile bool) {
	t.Helper()
	for _, r := range logstoretest.Rules() {
		slow := r.Large || r.Name == "random" && !volatile
		if slow || r.Durable && volatile {
			continue
		}
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			if err := r.Check(open, t.TempDir(), volatile); err != nil {
				t.Errorf("%s (required by %s): %v", r.Description, r.Source, err)
			}
		})
	}
}
