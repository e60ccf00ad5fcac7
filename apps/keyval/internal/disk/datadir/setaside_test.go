package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// put writes files whose contents are their names.
func put(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		check(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o600))
	}
}

func holds(dir, name string) bool {
	b, err := os.ReadFile(filepath.Join(dir, name))
	return err == nil && string(b) == name
}

// otherDisk returns a directory that is on another file system than the tests' others, if there is one.
func otherDisk(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "keyval-test-") //nolint:usetesting // that is on the same file system
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	return dir
}

func TestSetAsideSurvivesCrashAtEveryStep(t *testing.T) {
	data := []string{"log/1.wal", "log/sub/2.wal", "snapshots/2-9-1/state.bin", "security/node.key"}
	etcds := []string{"member/snap/db", "member/wal/0000000000000000-0000000000000000.wal"}
	member := func(t *testing.T, dir string, o Options) {
		d, err := Open(dir, o)
		check(t, err)
		check(t, errors.Join(d.SetCluster("old"), d.SetMember(true), d.Close()))
		put(t, d.Path(), append(data, "security/ca.key", "notes")...)
	}
	for _, c := range []struct {
		name   string
		etcd   bool
		keepCA bool
		make   func(t *testing.T, dir string, o Options)
		moved  []string
	}{
		{"member", false, true, member, data},
		{"etcd's layout", true, false, member, append(data[:len(data):len(data)], "security/ca.key")},
		{"damaged marker", false, true, func(t *testing.T, dir string, o Options) {
			member(t, dir, o)
			put(t, dir, markerName)
		}, data},
		{"log on another disk", false, true, func(t *testing.T, dir string, o Options) {
			d, err := Open(dir, o)
			check(t, err)
			check(t, errors.Join(d.Close(), os.Remove(d.LogDir())))
			if err := os.Symlink(otherDisk(t), d.LogDir()); err != nil {
				t.Skip(err)
			}
			member(t, dir, o)
		}, data},
		{"etcd's data", true, false, func(t *testing.T, dir string, _ Options) { put(t, dir, etcds...) }, etcds},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			o := Options{DefaultNodeID: "node0", DefaultLogStore: "wal", EtcdLayout: c.etcd}
			crashed := errors.New("crashed")
			for steps, done := 0, false; !done; steps++ {
				dir := t.TempDir()
				c.make(t, dir, o)
				d, err := OpenDamaged(dir, false)
				check(t, err)
				log, _ := os.Lstat(d.LogDir())
				left := steps
				d.beforeStep = func() error {
					if left--; left < 0 {
						return crashed
					}
					return nil
				}
				r := Rejoin{ClusterID: "new", KeepCA: c.keepCA, Peers: []byte(peersName)}
				folder, err := d.SetAside(r)
				if done = err == nil; !done && !errors.Is(err, crashed) {
					t.Fatal(err)
				}
				check(t, d.Close())
				if steps == 0 { // nothing has changed
					continue
				}
				if !done {
					if _, err := Open(dir, o); err == nil || !strings.Contains(err.Error(), "keyval rejoin") {
						t.Fatalf("after %d steps: got %v from Open, want the advice to finish", steps, err)
					}
					folder, _, err = FinishSetAside(dir)
					check(t, err)
				}
				d, err = Open(dir, o)
				check(t, err)
				check(t, d.Close())
				if m := d.Marker(); !m.Joining || m.ClusterID != "new" || m.NodeID != "node0" || m.LogStore != "wal" || d.HasData() || !holds(d.Path(), peersName) {
					t.Errorf("after %d steps: got %+v and data %t, want an empty node0 that joins new", steps, m, d.HasData())
				}
				for _, name := range c.moved {
					if !holds(folder, name) || exists(d.Path(), name) || exists(dir, name) {
						t.Errorf("after %d steps: %s was not moved", steps, name)
					}
				}
				if c.keepCA && !(holds(dir, "security/ca.key") && holds(folder, "security/ca.key") && holds(dir, "notes")) {
					t.Errorf("after %d steps: the CA key or the operator's file is gone", steps)
				}
				if old, err := Inspect(folder); err == nil && old.Marker().ClusterID != "old" {
					t.Errorf("after %d steps: got the marker %+v in the folder, want the old one", steps, old.Marker())
				}
				if now, err := os.Lstat(d.LogDir()); log != nil && (err != nil || now.IsDir() != log.IsDir()) {
					t.Errorf("after %d steps: the log is no longer a link", steps)
				}
				if c.etcd && !exists(dir, etcdMember, etcdWAL, guardName) {
					t.Errorf("after %d steps: etcd's guard is gone", steps)
				}
			}
		})
	}
}

func TestSetAsideChecksRoomFirst(t *testing.T) {
	dir, disk := t.TempDir(), otherDisk(t)
	free := Free(dir)
	if free == nil || !onOtherDisk(dir, disk) {
		t.Skip("there is no second file system")
	}
	d, err := Open(dir, Options{NodeID: "node0", LogStore: "wal"})
	check(t, err)
	defer func() { check(t, d.Close()) }()
	put(t, disk, "1.wal")
	check(t, errors.Join(os.Truncate(filepath.Join(disk, "1.wal"), int64(*free)*2), os.Remove(d.LogDir()), os.Symlink(disk, d.LogDir())))
	d.beforeStep = func() error { return errors.New("it has begun") }
	if _, err := d.SetAside(Rejoin{ClusterID: "new"}); err == nil || !strings.Contains(err.Error(), "make room") {
		t.Errorf("got %v, want a refusal for lack of room", err)
	}
}

func TestLinkToLostDiskAdvisesRejoin(t *testing.T) {
	dir, o := t.TempDir(), Options{NodeID: "node0", LogStore: "wal"}
	d, err := Open(dir, o)
	check(t, err)
	check(t, errors.Join(d.Close(), os.Remove(d.LogDir())))
	if err := os.Symlink(filepath.Join(dir, "lost"), d.LogDir()); err != nil {
		t.Skip(err)
	}
	if _, err := Open(dir, o); err == nil || !strings.Contains(err.Error(), "keyval rejoin") {
		t.Errorf("got %v, want the advice to rejoin", err)
	}
}
