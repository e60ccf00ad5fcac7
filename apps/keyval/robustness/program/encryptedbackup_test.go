//go:build long

package program_test

import (
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
)

// An encrypted backup is restored only with its secret, and verify tells it from a plain one.
func TestEncryptedBackup(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "wal", 1)
	dir := t.TempDir()
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	hybrid, err := age.GenerateHybridIdentity()
	if err != nil {
		t.Fatal(err)
	}
	passphrase, key, wrong := filepath.Join(dir, "passphrase"), filepath.Join(dir, "key"), filepath.Join(dir, "wrong")
	write(t, passphrase, "correct horse\n")
	write(t, key, identity.String())
	hybridKey := filepath.Join(dir, "hybrid")
	write(t, hybridKey, hybrid.String())
	write(t, wrong, "battery staple\n")
	plain := filepath.Join(dir, "plain.backup")
	c.keyval("backup", plain)
	runQuietly(t, "backup", "verify", plain)
	run(t, "backup", "-recipient="+key, plain).expect(t, 2, "age-keygen -y")

	for _, tt := range []struct{ name, encrypt, decrypt string }{
		{"passphrase", "-passphrase-file=" + passphrase, "-passphrase-file=" + passphrase},
		{"key", "-recipient=" + identity.Recipient().String(), "-identity=" + key},
		{"post-quantum", "-recipient=" + hybrid.Recipient().String(), "-identity=" + hybridKey},
	} {
		file := filepath.Join(dir, tt.name+".backup")
		c.keyval("put", "k", tt.name)
		c.keyval("backup", tt.encrypt, file)
		c.keyval("del", "k")

		run(t, "backup", "verify", file).expect(t, 1, "is encrypted")
		run(t, "backup", "verify", "-passphrase-file", wrong, file).expect(t, 1, "different passphrase or key")
		run(t, "backup", "verify", tt.decrypt, plain).expect(t, 0, plain+" is not encrypted")
		runQuietly(t, "backup", "verify", tt.decrypt, file)
		c.keyval("restore", tt.decrypt, file)
		if got := strings.TrimSpace(c.keyval("get", "k")); got != tt.name {
			t.Errorf("restored value = %q, want %q", got, tt.name)
		}
	}
}

// runQuietly runs keyval, which must succeed without a warning.
func runQuietly(t *testing.T, args ...string) {
	t.Helper()
	if got := run(t, args...); got.code != 0 || got.stderr != "" {
		t.Errorf("keyval %v: got %+v, want success and no warning", args, got)
	}
}
