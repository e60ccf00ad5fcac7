//go:build long

package program_test

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// diskUse returns the size of the files below dir, in bytes. Files that are deleted meanwhile do not
// count.
func diskUse(t *testing.T, dir string) (total int64) {
	t.Helper()
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return nil //nolint:nilerr // the file was deleted
		}
		if info, err := e.Info(); err == nil {
			total += info.Size()
		}
		return nil
	})
	return total
}

// Overwriting one key repeatedly uses bounded disk space with every log store, and the node restarts
// with the newest value.
func TestLogIsBoundedByItsSize(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"bolt", "wal:segment=4MiB", "pebble"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			n := newCluster(t, store, "-snapshot-bytes=4MiB").found()
			value := ""
			for i := range 100 {
				value = incompressible(1_000_000)
				n.put("key", value)
				if i%20 == 19 { // writes may outpace snapshots, so let those catch up
					n.awaitSnapshot(i - 5)
				}
				if used := diskUse(t, filepath.Join(n.Dir, "log")); used > 64<<20 {
					t.Fatalf("after %d writes of 1 MB the log has %d MB", i+1, used>>20)
				}
			}
			kill9(n)
			n.start()
			n.awaitReady()
			if err := n.has("key", value); err != nil {
				t.Errorf("after a kill: %.100s", err)
			}
		})
	}
}

// awaitSnapshot waits for a snapshot that covers at least the given number of entries.
func (n *node) awaitSnapshot(entries int) {
	n.c.t.Helper()
	await(n.c.t, fmt.Sprintf("a snapshot with %d entries", entries), func() error {
		all, err := os.ReadDir(filepath.Join(n.Dir, "snapshots"))
		if err != nil {
			return err
		}
		for _, e := range all {
			var term, index, made int
			if _, err := fmt.Sscanf(e.Name(), "%d-%d-%d", &term, &index, &made); err == nil && index >= entries && filepath.Ext(e.Name()) == "" {
				return nil
			}
		}
		return fmt.Errorf("there are %v", all)
	})
}

// incompressible returns text that no log store can compress.
func incompressible(size int) string {
	b := make([]byte, size*3/4)
	_, _ = rand.Read(b) // never fails
	return base64.StdEncoding.EncodeToString(b)
}
