package etcdsnap

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

// open opens a database with bbolt, and checks its structure.
func open(t *testing.T, data []byte) *bbolt.DB {
	t.Helper()
	name := filepath.Join(t.TempDir(), "db")
	if err := os.WriteFile(name, data, 0o600); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(name, 0o600, &bbolt.Options{NoSync: true, NoGrowSync: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	update(t, db, func(*bbolt.Tx) error { return nil })
	return db
}

// update checks the structure of db, and runs a transaction.
func update(t *testing.T, db *bbolt.DB, f func(*bbolt.Tx) error) {
	t.Helper()
	err := db.Update(func(tx *bbolt.Tx) error {
		for err := range tx.Check() {
			t.Error(err)
		}
		return f(tx)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// bbolt reads trees of each shape, and can change them.
func TestBoltAcceptsTrees(t *testing.T) {
	for name, c := range map[string]struct{ rows, size int }{
		"empty":                        {0, 0},
		"one empty value":              {1, 0},
		"a full page":                  {1, pageSize - headerSize - elementSize - 8},
		"many small rows":              {5000, 3},
		"large values":                 {3, 300_000},
		"a full branch":                {fanout, leafSize},
		"one leaf more than that":      {fanout + 1, leafSize},
		"a last leaf with a lone row":  {3, leafSize / 2},
		"three branches under the top": {2*fanout + 1, leafSize},
	} {
		t.Run(name, func(t *testing.T) {
			key := func(i int) []byte { return fmt.Appendf(nil, "%08d", i) }
			value := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, c.size) }
			rows := func(put func(key, value []byte) bool) {
				for i := range c.rows {
					put(key(i), value(i))
				}
			}
			var body bytes.Buffer
			l, err := writeBuckets(&body, []bucket{{"a", func(func(key, value []byte) bool) {}}, {"b", rows}})
			data := append(l.head(), body.Bytes()...)
			if err != nil || uint64(len(data)) != l.pages*pageSize {
				t.Fatalf("got %d bytes for %d pages, %v", len(data), l.pages, err)
			}
			db := open(t, data)
			update(t, db, func(tx *bbolt.Tx) error {
				b := tx.Bucket([]byte("b"))
				if got := b.Stats().KeyN; got != c.rows {
					t.Errorf("got %d rows, want %d", got, c.rows)
				}
				for i := range c.rows {
					if got := b.Get(key(i)); got == nil || !bytes.Equal(got, value(i)) {
						t.Fatalf("row %d has %d other bytes", i, len(got))
					}
				}
				return tx.Bucket([]byte("a")).Put(key(0), nil)
			})
			for _, step := range []int{7, 1} { // as compactions do
				update(t, db, func(tx *bbolt.Tx) error {
					for i := c.rows - 1; i >= 0; i -= step {
						if err := tx.Bucket([]byte("b")).Delete(key(i)); err != nil {
							return err
						}
					}
					return tx.Bucket([]byte("b")).Put(key(c.rows), nil)
				})
			}
			update(t, db, func(tx *bbolt.Tx) error {
				if got := tx.Bucket([]byte("b")).Stats().KeyN; got != 1 {
					t.Errorf("after the deletions: got %d rows, want 1", got)
				}
				return nil
			})
		})
	}
}
