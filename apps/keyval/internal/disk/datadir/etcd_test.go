package datadir_test

import (
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
)

var asEtcd = datadir.Options{DefaultNodeID: "node0", DefaultLogStore: "bolt", EtcdLayout: true}

const (
	firstLog  = "0000000000000000-0000000000000000.wal"
	secondLog = "0000000000000001-0000000000000100.wal"
)

func writeEtcd(t *testing.T, dir string) {
	t.Helper()
	write(t, dir, "member", "wal", firstLog)
	write(t, dir, "member", "wal", secondLog)
	write(t, dir, "member", "snap", "db")
}

// used returns the closed directory of a node that has a cluster.
func used(t *testing.T, o datadir.Options) string {
	t.Helper()
	dir := t.TempDir()
	d := mustOpen(t, dir, o)
	mustDo(t, d.SetCluster("c1"))
	mustDo(t, d.SetEncrypted("raft"))
	mustDo(t, d.Close())
	return dir
}

func TestEtcdLayoutKeepsAllInMember(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "config")
	d := mustOpen(t, dir, asEtcd)
	mustDo(t, d.SetEncrypted("raft"))
	mustDo(t, d.Close())
	for path, want := range map[string]string{"": "config member", "member": "keyval wal", "member/wal": "keyval.wal"} {
		if got := listing(t, filepath.Join(dir, path)); got != want {
			t.Errorf("%q holds %q, want %q", path, got, want)
		}
	}
	offline, err := datadir.OpenExisting(dir)
	mustDo(t, err)
	mustDo(t, offline.Close())
	encrypted, err := datadir.Encrypted(dir)
	if offline.Path() != d.Path() || !datadir.IsDataDir(dir) || filepath.Dir(datadir.SecurityDir(dir)) != d.Path() || len(encrypted) != 1 || err != nil {
		t.Errorf("the node's files in %s are not found from %s", d.Path(), dir)
	}
	if got := mustOpen(t, dir, node0).Marker(); got != d.Marker() {
		t.Errorf("with keyval's flags the marker is %+v, want %+v", got, d.Marker())
	}
}

func TestEtcdLayoutGuardsOlderDirectory(t *testing.T) {
	dir := used(t, node0)
	if d := mustOpen(t, dir, asEtcd); d.Path() != dir || d.Marker().ClusterID != "c1" {
		t.Errorf("got %s with %+v", d.Path(), d.Marker())
	}
	if got := listing(t, filepath.Join(dir, "member", "wal")); got != "keyval.wal" {
		t.Errorf("etcd's log directory holds %q", got)
	}
}

func TestEtcdLayoutRejectsNodeWithoutMarker(t *testing.T) {
	dir := used(t, node0)
	mustDo(t, os.Remove(filepath.Join(dir, "keyval.json")))
	_, err := datadir.Open(dir, asEtcd)
	wantRefusal(t, err, "no keyval.json")
}

func TestRejectsTwoStates(t *testing.T) {
	for name, add := range map[string]func(dir string){
		"etcd's files":    func(dir string) { writeEtcd(t, dir) },
		"only a database": func(dir string) { write(t, dir, "member", "snap", "db") },
	} {
		for _, created := range []datadir.Options{node0, asEtcd} {
			for _, opened := range []datadir.Options{node0, asEtcd} {
				dir := used(t, created)
				add(dir)
				if _, err := datadir.Open(dir, opened); err == nil {
					t.Errorf("%s are ignored: created with %+v, opened with %+v", name, created, opened)
				} else {
					wantRefusal(t, err, "holds both")
				}
			}
		}
	}
	dir := used(t, node0)
	mustDo(t, os.Rename(filepath.Join(used(t, asEtcd), "member"), filepath.Join(dir, "member")))
	_, err := datadir.Open(dir, asEtcd)
	wantRefusal(t, err, "holds both")
}

// etcd creates its database before the guard stops it.
func TestIgnoresEmptyEtcdDatabase(t *testing.T) {
	dir := used(t, asEtcd)
	mustDo(t, os.Mkdir(filepath.Join(dir, "member", "snap"), 0o700))
	db, err := bbolt.Open(filepath.Join(dir, "member", "snap", "db"), 0o600, nil)
	mustDo(t, err)
	mustDo(t, db.Close())
	mustOpen(t, dir, asEtcd)
}

func TestDiscardLeavesEtcdDirectoryAsItWas(t *testing.T) {
	dir := t.TempDir()
	writeEtcd(t, dir)
	d := mustOpen(t, dir, asEtcd)
	mustDo(t, d.SetForced(true))
	mustDo(t, d.Discard())
	if got := listing(t, filepath.Join(dir, "member")) + " " + listing(t, filepath.Join(dir, "member", "wal")); got != "snap wal "+firstLog+" "+secondLog {
		t.Errorf("it holds %q", got)
	}
}

func TestKeepEtcdResumes(t *testing.T) {
	order := []string{"wal/" + firstLog, "wal/" + secondLog, "snap/db"}
	for moved := range len(order) + 1 {
		dir := t.TempDir()
		writeEtcd(t, dir)
		d := mustOpen(t, dir, asEtcd)
		mustDo(t, d.KeepEtcd())
		mustDo(t, d.Close())
		for _, name := range order[moved:] {
			mustDo(t, os.Rename(filepath.Join(d.KeptEtcd(), name), filepath.Join(dir, "member", name)))
		}
		files, err := datadir.FindEtcd(dir)
		if err != nil || files == nil || len(files.Logs) != 2 || filepath.Base(files.Logs[0]) != firstLog {
			t.Fatalf("after %d files: got %+v, %v", moved, files, err)
		}
		for _, name := range append(files.Logs, files.Database) {
			_, err := os.Stat(name)
			mustDo(t, err)
		}
		_, err = datadir.Open(dir, node0)
		wantRefusal(t, err, "etcd's flags")

		d = mustOpen(t, dir, asEtcd)
		mustDo(t, d.KeepEtcd())
		mustDo(t, d.SetCluster("c1"))
		mustDo(t, d.FinishConversion())
		mustDo(t, d.Close())
		if files, err := datadir.FindEtcd(dir); files != nil || err != nil || listing(t, filepath.Join(dir, "member", "wal")) != "keyval.wal" {
			t.Errorf("after %d files: got %+v, %v at the end", moved, files, err)
		}

		// The kept files are outdated by now.
		mustDo(t, os.RemoveAll(d.Path()))
		_, err = datadir.Open(dir, asEtcd)
		wantRefusal(t, err, "earlier conversion")
	}
}

func TestEtcdLogBehindLinkIsRefused(t *testing.T) {
	dir, elsewhere := t.TempDir(), filepath.Join(t.TempDir(), "wal")
	writeEtcd(t, dir)
	mustDo(t, os.Rename(filepath.Join(dir, "member", "wal"), elsewhere))
	mustDo(t, os.Symlink(elsewhere, filepath.Join(dir, "member", "wal")))
	_, err := datadir.FindEtcd(dir)
	wantRefusal(t, err, "replace the link")
}

func TestOfflineCommandsRecognizeEtcd(t *testing.T) {
	dir := t.TempDir()
	writeEtcd(t, dir)
	_, err := datadir.OpenExisting(dir)
	wantRefusal(t, err, "holds etcd's data")
}
