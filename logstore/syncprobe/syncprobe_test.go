package syncprobe

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

func TestJudge(t *testing.T) {
	// of returns 100 samples that repeat the given microseconds.
	of := func(cached int, micros ...time.Duration) samples {
		s := samples{cached: cached}
		for _, m := range slices.Repeat(micros, 100)[:100] {
			s.took = append(s.took, m*time.Microsecond)
		}
		return s
	}
	lucky := of(0, 600)
	lucky.took[7] = time.Microsecond
	for _, c := range []struct {
		name           string
		appends, syncs samples
		want           Outcome
		text           string
	}{
		{"syncs", of(0, 600), of(0, 500), SeemsToSync, "an append takes 600 µs, and a raw sync 500 µs"},
		{"syncs, while raw syncs are delayed", of(0, 600), of(0, 9000, 9000, 500), SeemsToSync, ""},
		{"one fast append", lucky, of(0, 500), SeemsToSync, ""},
		{"syncs, where blocks are not counted", of(100, 600), of(100, 500), SeemsToSync, ""},
		{"never syncs", of(0, 20), of(0, 500), SeemsNotToSync, "an append takes 20 µs"},
		{"never syncs, and is delayed", of(0, 9000, 9000, 20), of(0, 500), SeemsNotToSync, ""},
		{"never syncs, and is slow", of(90, 900), of(0, 500), SeemsNotToSync, "without writing to the disk"},
		{"skips one sync in 20", of(5, 600), of(0, 500), SeemsNotToSync, "5 of 100 appends"},
		{"fast disk", of(0, 2), of(0, 20), CannotTell, "too fast to tell"},
		{"slow store on a fast disk", of(0, 90), of(0, 20), CannotTell, "too fast to tell"},
		{"close", of(0, 400), of(0, 500), CannotTell, "too close to tell"},
	} {
		if got := judge(c.appends, c.syncs); got.Outcome != c.want || !strings.Contains(got.String(), c.text) {
			t.Errorf("%s: got %q, want %q with %q", c.name, got, c.want, c.text)
		}
	}
}

func TestSuddenLoadDoesNotCondemnStore(t *testing.T) {
	for quiet := range 4 * turnOps {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			sync := func() error {
				if calls++; calls > quiet {
					time.Sleep(100 * time.Millisecond)
				}
				time.Sleep(time.Millisecond)
				return nil
			}
			appends, syncs, err := alternate(t.TempDir(), sync, sync)
			if got := judge(appends, syncs); err != nil || got.Outcome != SeemsToSync {
				t.Errorf("with load after %d syncs: got %q, %v; want %q", quiet, got, err, SeemsToSync)
			}
		})
	}
}

// fileStore appends to a file, and then calls after.
type fileStore struct {
	*raft.InmemStore
	*os.File
	after func(*os.File) error
}

func (s fileStore) StoreLogs(logs []*raft.Log) error {
	_, err := s.Write(logs[0].Data)
	return errors.Join(err, s.after(s.File))
}

func opener(after func(*os.File) error) logstore.Opener {
	return func(dir string, _ logstore.Options) (logstore.Store, error) {
		f, err := os.Create(filepath.Join(dir, "log"))
		return fileStore{raft.NewInmemStore(), f, after}, err
	}
}

// The disk may be too fast to tell, so only the opposite outcome is wrong.
func TestRun(t *testing.T) {
	errFull := errors.New("disk full")
	for _, c := range []struct {
		name  string
		after func(*os.File) error
		wrong Outcome
		err   error
	}{
		{"syncs", (*os.File).Sync, SeemsNotToSync, nil},
		{"never syncs", func(*os.File) error { return nil }, SeemsToSync, nil},
		{"fails", func(*os.File) error { return errFull }, SeemsToSync, errFull},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			got, err := Run(dir, opener(c.after), logstore.Options{})
			if got.Outcome == c.wrong || !errors.Is(err, c.err) {
				t.Errorf("got %q, %v; want another outcome than %q, and error %v", got, err, c.wrong, c.err)
			}
			if left, err := os.ReadDir(dir); len(left) > 0 || err != nil {
				t.Errorf("left behind: %v, %v", left, err)
			}
		})
	}
}

// unsyncedBatches syncs only single entries.
type unsyncedBatches struct{ logstore.Store }

func (s unsyncedBatches) StoreLogs(logs []*raft.Log) error {
	if len(logs) > 1 {
		return nil
	}
	return s.Store.StoreLogs(logs)
}

func TestUnsyncedBatches(t *testing.T) {
	got, err := Run(t.TempDir(), func(dir string, o logstore.Options) (logstore.Store, error) {
		s, err := opener((*os.File).Sync)(dir, o)
		return unsyncedBatches{s}, err
	}, logstore.Options{})
	if err != nil || got.Outcome == SeemsToSync {
		t.Errorf("got %q, %v; want another outcome", got, err)
	}
}

func TestSlowStoreThatOnlyDirtiesPages(t *testing.T) {
	dir, page := t.TempDir(), make([]byte, os.Getpagesize())
	if err := os.WriteFile(filepath.Join(dir, "dirty"), page, 0o600); err != nil {
		t.Fatal(err)
	}
	if dirtyBlocks(dir) == 0 || blocksWritten() == 0 {
		t.Skip("needs cachestat(2), and a file system that counts dirty pages")
	}
	got, err := Run(dir, opener(func(f *os.File) error {
		time.Sleep(2 * time.Millisecond)
		_, err := f.Write(page)
		return err
	}), logstore.Options{})
	if err != nil || got.Outcome == SeemsToSync {
		t.Errorf("got %q, %v; want another outcome", got, err)
	}
}

func TestRunOnTmpfs(t *testing.T) {
	if mounts, _ := os.ReadFile("/proc/mounts"); !strings.Contains(string(mounts), " /dev/shm tmpfs ") {
		t.Skip("needs a tmpfs at /dev/shm")
	}
	got, err := Run("/dev/shm", opener((*os.File).Sync), logstore.Options{})
	if err != nil || got.Outcome != CannotTell || !strings.Contains(got.String(), "tmpfs") {
		t.Errorf("got %q, %v; want it to name tmpfs", got, err)
	}
}

func TestLeavesExistingLogAlone(t *testing.T) {
	_, err := Run(t.TempDir(), func(dir string, o logstore.Options) (logstore.Store, error) {
		s, err := opener(func(*os.File) error { return errors.New("appended") })(dir, o)
		return s, errors.Join(err, s.StoreLog(&raft.Log{Index: 7}))
	}, logstore.Options{})
	if err == nil || !strings.Contains(err.Error(), "not empty") {
		t.Errorf("got %v, want a refusal", err)
	}
}
