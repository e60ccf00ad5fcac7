//go:build unix

package offline

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/storage/guard"
)

// A log on its own disk sits next to lost+found, which cannot be copied.
func TestKilledNodeOnItsOwnDisk(t *testing.T) {
	table := plugs.Builtin()
	table.LogStores["bolt"] = openCheckpointed
	path := killedMember(t, guard.On)
	logs, err := filepath.Glob(filepath.Join(path, "*", "wal"))
	if err != nil || len(logs) != 1 {
		t.Fatalf("the log is in %v, %v", logs, err)
	}
	lost := filepath.Join(filepath.Dir(logs[0]), "lost+found")
	mustDo(t, os.Mkdir(lost, 0o700))
	mustDo(t, syscall.Mkfifo(filepath.Join(lost, "pipe"), 0o600)) // which cannot be copied, even by root
	wantNoted(t, keyvalWith(table, "log", "verify", path), "is intact: 25 log entries, 1 to 25")
}
