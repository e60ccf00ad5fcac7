package crashfs

import (
	"maps"
	"slices"
	"testing"
)

// As on ext4, syncing a file keeps the name that it has at that time, and no other.
func TestSyncedNames(t *testing.T) {
	d := NewDisk()
	for _, name := range []string{"synced", "renamed later", "never synced"} {
		n, errno := d.create(d.root, name, false, 0o600)
		if errno == 0 && name != "never synced" {
			errno = d.sync(n)
		}
		if errno != 0 {
			t.Fatal(errno)
		}
	}
	if errno := d.rename(d.root, "renamed later", d.root, "new name", false); errno != 0 {
		t.Fatal(errno)
	}
	for keep, want := range map[Keep][]string{
		{}:                  nil,
		{SyncedNames: true}: {"renamed later", "synced"},
		{Names: true}:       {"never synced", "new name", "synced"},
	} {
		if got := slices.Sorted(maps.Keys(d.Image().Disk(keep).root.names)); !slices.Equal(got, want) {
			t.Errorf("%+v: got %q, want %q", keep, got, want)
		}
	}
}
