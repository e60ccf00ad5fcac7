package etcdsource

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
)

// snapshot was saved by etcd 3.7.4 after writes of every kind and a compaction, and has users.
func snapshot(t *testing.T) []byte {
	t.Helper()
	return unzip(t, "testdata/etcd-3.7.4.snapshot.gz")
}

func unzip(t *testing.T, name string) []byte {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close() //nolint:errcheck // read-only
	r, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func open(t *testing.T, snapshot []byte) (Source, error) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "snapshot")
	if err := os.WriteFile(name, snapshot, 0o600); err != nil {
		t.Fatal(err)
	}
	source, err := Open(name, func(uint64) {})
	if err == nil {
		t.Cleanup(func() {
			if err := source.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	return source, err
}

// told returns everything that a source reports about the keys with a prefix.
func told(t *testing.T, s Source, prefix string) string {
	t.Helper()
	c, err := s.Newest(t.Context(), prefix)
	if err != nil {
		t.Fatal(err)
	}
	lines := []string{fmt.Sprintf("revision %d, %d keys", c.Revision(), c.Keys())}
	for kv, err := range c.All(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, fmt.Sprintf("%q = %q: %d %d %d, %d", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease))
	}
	leases, err := c.Leases(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range leases {
		lines = append(lines, fmt.Sprintf("lease %d of %v", l.ID, l.TTL))
	}
	return strings.Join(lines, "\n")
}

func TestSnapshot(t *testing.T) {
	s, err := open(t, snapshot(t))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := told(t, s, ""), `revision 11, 6 keys
"a" = "2": 1 2 2, 0
"app/title" = "Welcome": 7 7 1, 0
"app/x" = "1": 9 9 1, 0
"app/y" = "2": 9 9 1, 0
"bin\x01" = "bin\x00\xff": 5 5 1, 0
"leased" = "x": 6 6 1, 571291528653036040
lease 571291528653036040 of 1h0m0s
lease 571291528653036043 of 1m40s`; got != want {
		t.Errorf("it has\n%s\nwant\n%s", got, want)
	}
	if got, want := told(t, s, "app/x"), `revision 11, 1 keys
"app/x" = "1": 9 9 1, 0`; got != want {
		t.Errorf("with a prefix it has\n%s\nwant\n%s", got, want)
	}
	a, err := s.Access(t.Context())
	if err != nil || !a.Enforced || len(a.Users) != 3 {
		t.Fatalf("it has %+v, %v", a, err)
	}
	if got, want := fmt.Sprint(a.Roles), "[{all [{read  } {write b d}] [] []} {app [{read a a\x00} {readwrite app/ app0}] [] []}]"; got != want {
		t.Errorf("its roles are %q, want %q", got, want)
	}
	for _, u := range a.Users {
		has := strings.HasPrefix(u.Hash, "$2a$")
		if want := map[string]string{"root": "[root] true false", "anna": "[app] true false", "carl": "[all] false true"}[u.Name]; fmt.Sprint(u.Roles, has, u.NoPassword) != want {
			t.Errorf("it has the user %+v, want %s", u, want)
		}
	}
}

// etcdutl snapshot restore --bump-revision adds a row without a value at the new revision.
func TestSnapshotWithBumpedRevision(t *testing.T) {
	name, saved := filepath.Join(t.TempDir(), "db"), snapshot(t)
	if err := os.WriteFile(name, saved[:len(saved)-sha256.Size], 0o600); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(name, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	row := binary.BigEndian.AppendUint64(append(binary.BigEndian.AppendUint64(nil, 1012), '_'), 0)
	err = errors.Join(db.Update(func(tx *bbolt.Tx) error { return tx.Bucket(bucketKeys).Put(row, nil) }), db.Close())
	bumped, readErr := os.ReadFile(name)
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(bumped)
	s, err := open(t, append(bumped, sum[:]...))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := told(t, s, ""), "revision 1011, 6 keys\n"; !strings.HasPrefix(got, want) {
		t.Errorf("got %s, want it to begin with %s", got, want)
	}
}

// An incomplete or damaged file is rejected when it is opened.
func TestDamagedSnapshots(t *testing.T) {
	good := snapshot(t)
	withHash := func(b []byte) []byte {
		sum := sha256.Sum256(b)
		return append(slices.Clone(b), sum[:]...)
	}
	flipped := slices.Clone(good)
	flipped[len(flipped)/2] ^= 1
	for name, b := range map[string][]byte{
		"empty":                 nil,
		"cut":                   good[:len(good)/2],
		"without its checksum":  good[:len(good)-sha256.Size],
		"with another byte":     flipped,
		"something else":        bytes.Repeat([]byte("keys"), 1000),
		"something else, whole": withHash(bytes.Repeat([]byte("keys"), 1024)),
		"no pages":              withHash(make([]byte, 8192)),
	} {
		if _, err := open(t, b); !errors.Is(err, ErrFile) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
