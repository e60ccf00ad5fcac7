package offline

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// No command takes a snapshot without its log for all of a member's data.
func TestCommandsReportLostLog(t *testing.T) {
	const gone = "its Raft log is gone"
	path := member(t, "bolt", filled(t, 25))
	addSnapshot(t, path, 12, "c1")
	log, hidden := filepath.Join(path, "log"), filepath.Join(t.TempDir(), "log")
	mustDo(t, os.Rename(log, hidden))
	expect := func(code int, words string, args ...string) {
		t.Helper()
		if got := keyval(args...); got.code != code || !strings.Contains(got.stdout+got.stderr, words) {
			t.Errorf("keyval %s: got %+v, want exit code %d and %q", args, got, code, words)
		}
	}
	untouched(t, path, func() {
		expect(1, gone, "log", "verify", path)
		expect(0, gone, "log", "inspect", path)
		expect(1, gone, "log", "migrate", "-to", "wal", path)
		expect(1, "the backup ends at entry 12", "log", "backup", "-file", filepath.Join(t.TempDir(), "backup"), path)
		expect(0, gone, "recover", "-dry-run", path)
	})
	expect(0, "is now the only member", "recover", path)
	expect(0, "is intact", "log", "verify", path)

	// The log returns too late. The advice gets its writes back.
	mustDo(t, os.Rename(hidden, log))
	expect(1, "remove the snapshots after entry 12", "log", "verify", path)
	recovered, err := filepath.Glob(filepath.Join(path, "snapshots", "*-13-*"))
	mustDo(t, err)
	mustDo(t, os.RemoveAll(recovered[0]))
	expect(1, "23 keys", "log", "backup", "-file", filepath.Join(t.TempDir(), "backup"), path)
}
