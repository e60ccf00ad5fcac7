package offline

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/timeline"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/logstore"
)

func TestBackup(t *testing.T) {
	for _, c := range []struct {
		name, store string
		snapshot    uint64   // its index
		applied     []uint64 // the revision at the end of each run
		want        string
	}{
		{"only a log", "wal", 0, nil, "Revisions after 0 are not known to be committed"},
		{"snapshot", "bolt", 20, nil, "Revisions after 18 are not known to be committed"},
		{"complete snapshot", "pebble", 25, nil, "All of its revisions are committed."},
		{"uncommitted write", "wal", 20, []uint64{22}, "Revisions after 22 are not known to be committed"},
		{"restarted without a leader", "wal", 20, []uint64{23, 18}, "All of its revisions are committed."},
		{"records of another log", "wal", 20, []uint64{99}, "Revisions after 18 are not known to be committed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := member(t, c.store, filled(t, 25))
			if c.snapshot > 0 {
				addSnapshot(t, path, c.snapshot, "c1")
			}
			recordRuns(t, path, c.applied)
			file := filepath.Join(t.TempDir(), "node0.backup")
			untouched(t, path, func() {
				wantRun(t, keyval("log", "backup", "-file", file, path), "23 keys at revision 23", "entry 25 of term 3", "not encrypted", c.want)
			})
			b, err := os.ReadFile(file)
			mustDo(t, err)
			state, err := fsm.Restore(bytes.NewReader(b))
			mustDo(t, err)
			if kv, _, _ := state.Get([]byte("key25")); kv.Value.String() != "value" || state.ClusterID() != "c1" {
				t.Errorf("got key25=%q in cluster %q, want value in c1", kv.Value, state.ClusterID())
			}
		})
	}
}

// recordRuns writes the timeline of a node that ran once for each revision, a minute apart.
func recordRuns(t *testing.T, path string, revisions []uint64) {
	synctest.Test(t, func(*testing.T) {
		for _, revision := range revisions {
			var r timeline.Recorder
			r.Load("node0", filepath.Join(path, "timeline"), slog.New(slog.DiscardHandler))
			r.Start(time.Now(), "v1")
			r.Sample(func() timeline.Reading { return timeline.Reading{Revision: revision} })
			r.Close(nil)
			time.Sleep(time.Minute)
		}
	})
}

func TestBackupRefuses(t *testing.T) {
	path := member(t, "wal", filled(t, 3))
	joining := member(t, "wal", func(s logstore.Store) {
		record := anEntry(command.SetMember(&pb.Member{Id: "node0", Incarnation: 10, Joining: true}))
		members := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{
			{ID: "node0", Address: "localhost:12000", Suffrage: raft.Nonvoter}, {ID: "node1", Address: "localhost:12001"},
		}})
		mustDo(t, s.StoreLogs(append(aLog(1, 3),
			&raft.Log{Index: 4, Term: 1, Data: record}, &raft.Log{Index: 5, Term: 1, Type: raft.LogConfiguration, Data: members})))
	})
	empty := member(t, "wal", func(logstore.Store) {})
	out := t.TempDir()
	existing, file := filepath.Join(out, "existing"), filepath.Join(out, "new")
	mustDo(t, os.WriteFile(existing, []byte("last night's"), 0o600))
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{path}, cmdline.ExitUsage, "needs the name of a new file"},
		{[]string{"-file", existing, path}, cmdline.ExitUsage, "name a new file"},
		{[]string{"-file", filepath.Join(path, "log", "new"), path}, cmdline.ExitUsage, "is in the data directory"},
		{[]string{"-file", file, joining}, cmdline.ExitFailure, "has not finished joining"},
		{[]string{"-file", file, empty}, cmdline.ExitFailure, "has not finished joining"},
	} {
		untouched(t, out, func() {
			got := keyval(append([]string{"log", "backup"}, c.args...)...)
			if got.code != c.code || !strings.Contains(got.stderr, c.want) {
				t.Errorf("%q: got %+v, want exit code %d and %q", c.args, got, c.code, c.want)
			}
		})
	}
}
