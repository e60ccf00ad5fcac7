package etcdcheck

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Log returns the newest file of etcd's log in a data directory, or "" if there is none that can be
// found. A running etcd has it locked.
func Log(dir string) (newest string) {
	wal := filepath.Join(dir, "member", "wal")
	files, _ := os.ReadDir(wal) // the conversion's own code reports why
	for _, f := range files {
		if strings.HasPrefix(f.Name(), "0") && strings.HasSuffix(f.Name(), ".wal") {
			newest = filepath.Join(wal, f.Name())
		}
	}
	return newest
}

// CheckLog returns an error if a data directory in which [Log] finds nothing has etcd's database.
func CheckLog(dir string) error {
	wal := filepath.Join(dir, "member", "wal")
	_, unreadable := os.ReadDir(wal)
	if _, err := os.Stat(filepath.Join(dir, "member", "snap", "db")); err == nil && !errors.Is(unreadable, fs.ErrPermission) {
		return fmt.Errorf("%s lacks etcd's log, which has the newest writes: once etcd is stopped, put the log there", wal)
	}
	return nil
}
