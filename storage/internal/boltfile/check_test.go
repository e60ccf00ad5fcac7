package boltfile

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"go.etcd.io/bbolt"
)

// The test flips each bit at the start of a page, where the lengths and offsets of its entries are.
// Whenever Check finds nothing, the whole file must be readable.
func TestFileThatPassesCheckIsReadable(t *testing.T) {
	path := filepath.Join(t.TempDir(), "raft.db")
	write(t, path)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for i := range whole {
		if i%os.Getpagesize() >= 16+16*16 {
			continue
		}
		damaged := append([]byte(nil), whole...)
		damaged[i] ^= 1 << (i % 8)
		if err := os.WriteFile(path, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		if Check(path, "logs", "conf") != nil {
			found++
			continue
		}
		if err := readAll(path); err != nil {
			t.Errorf("byte %d: %v", i, err)
		}
	}
	if found == 0 {
		t.Error("nothing was found to be damaged")
	}
}

func write(t *testing.T, path string) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoFreelistSync: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Update(func(tx *bbolt.Tx) error {
		for _, name := range []string{"logs", "conf"} {
			b, err := tx.CreateBucket([]byte(name))
			if err != nil {
				return err
			}
			for i := range 16 {
				if err := b.Put(binary.BigEndian.AppendUint64(nil, uint64(i)), make([]byte, 100)); err != nil {
					return err
				}
			}
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
}

// readAll copies every key and value, and returns an error if one cannot be read.
func readAll(path string) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	defer db.Close() //nolint:errcheck // read-only
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
	}()
	return db.View(func(tx *bbolt.Tx) error {
		for _, name := range []string{"logs", "conf"} {
			if err := tx.Bucket([]byte(name)).ForEach(func(key, value []byte) error {
				_, _ = append([]byte(nil), key...), append([]byte(nil), value...)
				return nil
			}); err != nil {
				return err
			}
		}
		return nil
	})
}

// A cut that removes only free pages leaves every entry readable, but bbolt would reuse those pages
// without mapping them.
func TestFileWithoutItsFreePagesIsDamaged(t *testing.T) {
	path := filepath.Join(t.TempDir(), "raft.db")
	write(t, path)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoFreelistSync: true})
	if err != nil {
		t.Fatal(err)
	}
	var size int64
	// The large value extends the file, and the later ones move back to its start.
	for _, n := range []int{1 << 20, 1, 1, 1} {
		if err := db.Update(func(tx *bbolt.Tx) error {
			size = tx.Size()
			return tx.Bucket([]byte("logs")).Put([]byte("key"), make([]byte, n))
		}); err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	for _, cut := range []int64{size, size - 1, size / 2} {
		if err := os.Truncate(path, cut); err != nil {
			t.Fatal(err)
		}
		if err := readAll(path); err != nil {
			t.Fatalf("the cut at %d removed a page in use: %v", cut, err)
		}
		if err := Check(path); (err != nil) != (cut < size) {
			t.Errorf("with %d of %d bytes, Check = %v", cut, size, err)
		}
	}
}
