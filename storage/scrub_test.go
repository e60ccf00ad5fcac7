package storage_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/shadow"
	"github.com/forkbikash/keyval/storage/wrapped"
)

// filesWith returns the files below dir that contain text.
func filesWith(t *testing.T, dir, text string) (found []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			if b, _ := os.ReadFile(path); bytes.Contains(b, []byte(text)) { // it may be locked or gone
				found = append(found, path)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// batch returns the entries from first to last, which have their index and text as data.
func batch(first, last uint64, text string) (logs []*raft.Log) {
	for i := first; i <= last; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: 1, Data: fmt.Append(nil, i, text)})
	}
	return logs
}

// Scrub erases entries deleted from either end, also from the newest write and while the log grows,
// and keeps the rest. It reaches the store through all wrappers.
func TestScrub(t *testing.T) {
	for _, d := range durable {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			check := func(errs ...error) {
				t.Helper()
				if err := errors.Join(errs...); err != nil {
					t.Fatal(err)
				}
			}
			dir, beside, head, tail := t.TempDir(), t.TempDir(), rand.Text(), rand.Text()
			candidate := &shadow.Options{Open: func() (logstore.Store, error) { return d.open(beside, logstore.Options{}) }}
			s, m, err := wrapped.Open(d.open, dir, logstore.Options{}, wrapped.Options{StallTimeout: time.Hour, Shadow: candidate})
			check(err)
			t.Cleanup(func() { check(s.Close()) })
			// The secret is looked for before its deletion, since any later write may reuse its space.
			store := func(secret string, logs []*raft.Log) {
				t.Helper()
				check(s.StoreLogs(logs))
				if len(filesWith(t, dir, secret)) == 0 {
					t.Error("the files do not hold the secret in plain text")
				}
			}
			scrub := func(secret string) {
				t.Helper()
				running, err := m.Shadow.Scrub(t.Context())
				check(err, s.(logstore.Scrubber).Scrub())
				if found := append(filesWith(t, dir, secret), filesWith(t, beside, secret)...); len(found) > 0 || !running {
					t.Errorf("the secret is in %v, and the shadow is running: %v", found, running)
				}
			}
			check(s.(logstore.Scrubber).Scrub(), s.SetUint64([]byte("CurrentTerm"), 7))
			store(head, append(batch(1, 200, head), batch(201, 205, "")...))
			check(s.DeleteRange(1, 200))
			scrub(head)

			store(tail, append(batch(206, 210, ""), batch(211, 400, tail)...))
			check(s.DeleteRange(211, 400))
			appended := make(chan error)
			go func() {
				var err error
				for _, l := range batch(211, 230, "") {
					err = errors.Join(err, s.StoreLog(l))
				}
				appended <- err
			}()
			scrub(tail)
			check(<-appended, s.Close())

			reopened, err := guarded(d.open)(dir, logstore.Options{})
			check(err)
			for _, want := range batch(201, 230, "") {
				var got raft.Log
				if err := reopened.GetLog(want.Index, &got); err != nil || !bytes.Equal(got.Data, want.Data) {
					t.Errorf("entry %d: got %q, %v", want.Index, got.Data, err)
				}
			}
			if term, err := reopened.GetUint64([]byte("CurrentTerm")); term != 7 {
				t.Errorf("the term is %d, %v, want 7", term, err)
			}
			check(reopened.Close())
		})
	}
}
