package walstore_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/walstore"
)

// After any damage at the start of a metadata page, the store either fails to open or keeps working. It
// never crashes the process or overwrites other pages.
func TestDamagedMetadata(t *testing.T) {
	dir := t.TempDir()
	key := []byte("key")
	open := func() (logstore.Store, error) { return walstore.Open(dir, logstore.Options{Arg: "segment=64KiB"}) }
	s, err := open()
	if err != nil {
		t.Fatal(err)
	}
	for i := range uint64(20) { // so that some pages are free
		if err := s.SetUint64(key, i); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "wal-meta.db")
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	refused := 0
	page := os.Getpagesize()
	for head := 2 * page; head < len(whole); head += page {
		for at := head; at < head+32; at += 3 {
			damaged := bytes.Clone(whole)
			damaged[at] ^= 0x10
			if err := os.WriteFile(path, damaged, 0o600); err != nil {
				t.Fatal(err)
			}
			s, err := open()
			if err != nil {
				refused++
				continue
			}
			if err := s.SetUint64(key, 99); err != nil {
				t.Errorf("byte %d: %v", at, err)
			}
			if got, err := s.GetUint64(key); err != nil || got != 99 {
				t.Errorf("byte %d: got %d, %v", at, got, err)
			}
			if err := s.Close(); err != nil {
				t.Errorf("byte %d: %v", at, err)
			}
		}
	}
	if refused == 0 {
		t.Error("no damage was noticed")
	}
}
