package datadir_test

import (
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/storage/synctrace"
)

const scratchFiles = `\.tmp$|lock$`

// durably returns a function that checks that a call has succeeded, and has synced all changes.
func durably(t *testing.T) func(call string, err error) {
	return func(call string, err error) {
		t.Helper()
		mustDo(t, err)
		synctrace.Durable(t, call+" returns")
	}
}

func TestNodeSyncsInOrder(t *testing.T) {
	synctrace.Run(t, scratchFiles, func(root string) {
		done := durably(t)
		d, err := datadir.Open(filepath.Join(root, "new", "node"), node0)
		done("Open", err)
		done("SetCluster", d.SetCluster("c1"))
		done("SetMember", d.SetMember(true))
		done("SetEncrypted", d.SetEncrypted("raft"))
		done("SetEncrypted without ports", d.SetEncrypted())
		for _, on := range []bool{true, false} {
			done("SetForced", d.SetForced(on))
			done("SetSharedSnapshots", d.SetSharedSnapshots(on))
		}
		done("Recover", d.Recover("c2"))
		synctrace.Given(t, func() {
			write(t, d.LogDir(), "raft.db")
			write(t, d.SnapshotsDir(), "2-9-1", "state.bin")
		})
		done("Close", d.Close())

		d = mustOpenExisting(t, d.Path())
		done("AbortMigration", d.AbortMigration(mustBegin(t, d, "pebble", "")))
		m, err := d.BeginMigration("wal", "")
		done("BeginMigration", err)
		write(t, d.MigrationDir(m), "folder", "segment") // as a copy that was killed leaves it
		done("Switch", d.Switch(m))
		done("Prune", d.Prune())
		_, err = d.SetAside(datadir.Rejoin{ClusterID: "c2", Peers: []byte("{}")})
		done("SetAside", err)
	})
}

func TestConversionFromEtcdSyncsInOrder(t *testing.T) {
	synctrace.Run(t, scratchFiles, func(dir string) {
		done := durably(t)
		synctrace.Given(t, func() { writeEtcd(t, dir) })
		d := mustOpen(t, dir, asEtcd)
		done("KeepEtcd", d.KeepEtcd())
		done("FinishConversion", d.FinishConversion())
	})
}
