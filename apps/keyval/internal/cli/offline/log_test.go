package offline

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/wrapped"
)

// checkpointed is a read-only store that omits everything after its last checkpoint.
type checkpointed struct {
	logstore.Store
	last uint64
}

func (f checkpointed) LastIndex() (uint64, error) { return f.last, nil }

func (f checkpointed) GetLog(index uint64, l *raft.Log) error {
	if index > f.last {
		return raft.ErrLogNotFound
	}
	return f.Store.GetLog(index, l)
}

// openCheckpointed replays its write-ahead log, a file of that name, only when it is opened for
// writing.
func openCheckpointed(dir string, o logstore.Options) (logstore.Store, error) {
	s, err := boltstore.Open(dir, o)
	if err != nil {
		return nil, err
	}
	pending := filepath.Join(dir, "wal")
	if !o.ReadOnly {
		return s, os.RemoveAll(pending)
	}
	if _, err := os.Stat(pending); err != nil {
		return s, nil //nolint:nilerr // everything is in the database
	}
	return checkpointed{s, 15}, nil
}

// killedMember has entries 1 to 25, of which the last ten are in the write-ahead log.
func killedMember(t *testing.T, mode guard.Mode) string {
	t.Helper()
	path := member(t, "bolt", func(logstore.Store) {})
	d, err := datadir.OpenExisting(path)
	mustDo(t, err)
	mustDo(t, d.SetGuard(string(mode)))
	s, _, err := wrapped.Open(openCheckpointed, d.LogDir(), logstore.Options{}, wrapped.Options{Guard: guard.Options{Mode: mode}})
	mustDo(t, err)
	filled(t, 25)(s)
	mustDo(t, os.WriteFile(filepath.Join(d.LogDir(), "wal"), []byte("16 to 25"), 0o600))
	killed := filepath.Join(t.TempDir(), "killed")
	mustDo(t, os.CopyFS(killed, os.DirFS(path)))
	mustDo(t, s.Close())
	mustDo(t, d.Close())
	return killed
}

func wantNoted(t *testing.T, got outcome, want string) {
	t.Helper()
	if got.code != 0 || !strings.Contains(got.stderr, "bolt does not replay its write-ahead log") || !strings.Contains(got.stdout, want) {
		t.Errorf("got %+v, want exit code 0, a note on the write-ahead log, and %q", got, want)
	}
}

// A store that skips its write-ahead log when opened read-only must not make a node look damaged,
// or a migration lose entries.
func TestKilledNodeLogIsReadInFull(t *testing.T) {
	table := plugs.Builtin()
	table.LogStores["bolt"] = openCheckpointed
	for _, mode := range []guard.Mode{guard.On, guard.Strict, guard.Off} {
		t.Run(string(mode), func(t *testing.T) {
			path := killedMember(t, mode)
			untouched(t, path, func() {
				wantNoted(t, keyvalWith(table, "log", "verify", path), "is intact: 25 log entries, 1 to 25")
			})
			wantNoted(t, keyvalWith(table, "log", "migrate", "-to", "wal", path), "copied and verified entries 1 to 25")
			wantLog(t, path, "wal", 1, 25)
		})
	}
}

// A killed node's log can be large, so it is not copied if the store is known to read all of it.
func TestNoCopyForOwnStores(t *testing.T) {
	path := killedMember(t, guard.On)
	t.Setenv("TMPDIR", filepath.Join(path, "missing"))
	if got := keyvalWith(plugs.Builtin(), "log", "verify", path); got.code != 0 || !strings.Contains(got.stdout, "25 log entries") {
		t.Errorf("got %+v, want exit code 0 and 25 entries", got)
	}
}

func TestJSONOutput(t *testing.T) {
	path := member(t, "wal", func(s logstore.Store) {
		filled(t, 25)(s)
		ofThree(t, s)
	})
	damaged := member(t, "wal", func(logstore.Store) {})
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"log", "verify", path}, 0, `"intact":true,"problem_count":0,"problems":[],"notes":[],"entries":29`},
		{[]string{"log", "verify", damaged}, 1, `"intact":false,"problem_count":1,"problems":[{"where":`},
		{[]string{"log", "backup", "-file", filepath.Join(t.TempDir(), "b"), path}, 0, `"keys":23,"revision":23,"committed_revision":0}`},
		{[]string{"log", "migrate", "-to", "bolt", "-prune", path}, 0, `"previous_log_store":"wal","log_store":"bolt","old_logs":[],"removed":["`},
		{[]string{"recover", "-dry-run", path}, 0, `"role":"voter","other_members":["node1","node2"],"dry_run":true}`},
		{[]string{"recover", path}, 0, `"new_cluster_id":"`},
	} {
		got := keyval(append(c.args, "-o", "json")...)
		if got.code != c.code || !json.Valid([]byte(got.stdout)) || strings.Count(got.stdout, "\n") != 1 || !strings.Contains(got.stdout, c.want) {
			t.Errorf("%q: got %+v, want exit code %d and one line of JSON with %s", c.args, got, c.code, c.want)
		}
	}
}

// The write-ahead log of a killed node may hold nothing but a value.
func TestHasMoreNoticesValues(t *testing.T) {
	copied, read := memstore.New(), memstore.New()
	mustDo(t, copied.SetUint64([]byte("UsesClusterCA"), 1))
	if more, err := hasMore(copied, read); more == "" || err != nil {
		t.Errorf("got %q and %v, want a difference", more, err)
	}
}
