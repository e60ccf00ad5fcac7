package snapshots

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
)

// PartialSuffix is the suffix of a snapshot's directory until the snapshot is complete.
const PartialSuffix = ".tmp"

// ParseName parses TERM-INDEX-MILLISECONDS, hashicorp/raft's name for a complete snapshot.
func ParseName(name string) (term, index uint64, ok bool) {
	var at uint64
	n, err := fmt.Sscanf(name, "%d-%d-%d", &term, &index, &at)
	return term, index, n == 3 && err == nil && !strings.HasSuffix(name, PartialSuffix)
}

// NewestNamed returns the term and index of the newest snapshot in dir, or zeros. That snapshot may be damaged.
func NewestNamed(dir string) (term, index uint64, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, 0, nil
	}
	for _, e := range entries {
		if t, i, ok := ParseName(e.Name()); ok && e.IsDir() && i > index {
			term, index = t, i
		}
	}
	return term, index, err
}
