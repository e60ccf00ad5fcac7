//go:build unix && long

package timeline

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestHungDiskBlocksNothing(t *testing.T) {
	dir := t.TempDir()
	r := load("a", dir)
	pipe := filepath.Join(dir, eventsName)
	must(t, syscall.Mkfifo(pipe, 0o600)) // opening it blocks until it has a reader
	r.Start(time.Now(), "")
	r.Backup("", 1)
	sampleAfter(r, 0, Reading{})
	r.Close(nil)
	wantMessages(t, r.Local(always).Events, "a started", "a sent a backup", "a stopped")

	reader, err := os.Open(pipe)
	must(t, err)
	<-r.done
	must(t, reader.Close())
}

func TestNothingIsSavedInPlaceOfVanishedDirectory(t *testing.T) {
	base := filepath.Join(t.TempDir(), "node0")
	must(t, os.Mkdir(base, 0o700))
	r := load("a", filepath.Join(base, "timeline"))
	must(t, os.Rename(base, base+".moved"))
	must(t, os.Mkdir(base, 0o700))
	r.Start(time.Now(), "")
	r.Close(nil)
	<-r.done
	if left, err := os.ReadDir(base); err != nil || len(left) > 0 {
		t.Errorf("got the files %v, %v, want none", left, err)
	}
}
