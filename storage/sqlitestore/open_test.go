//go:build long

package sqlitestore

import (
	"path/filepath"
	"testing"
)

// The setting has an effect only on macOS, but SQLite reports it everywhere.
func TestUsesFullFsync(t *testing.T) {
	db := connect(filepath.Join(t.TempDir(), fileName), 0)
	defer db.Close() //nolint:errcheck // the directory is removed
	var on bool
	if err := db.QueryRow("PRAGMA fullfsync").Scan(&on); err != nil || !on {
		t.Errorf("PRAGMA fullfsync: got %t, %v; want it on", on, err)
	}
}
