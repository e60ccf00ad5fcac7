package logstoretest

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sort"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

func largeRules() []Rule {
	return []Rule{
		{
			Name: filesRule, Description: "a log that spans a dozen files can be read back after deletions at both ends and more appends", Source: "api.go:NewRaft",
			Reason:  "A store may read its tenth file before its second, or reuse a file without clearing it.",
			Durable: true, Large: true, check: func(l *lab) error { return manyFiles(l, filesBatch) },
		},
		{Name: "many", Description: "a log of 100,000 entries can be read back", Reason: "A node that catches up reaches this size.", Source: "replication.go:setNewLogs", Large: true, check: many(0)},
		{Name: "many-cut", Description: "a log of 100,000 entries can be compacted to its last entries", Source: "snapshot.go:compactLogsWithTrailing", Large: true, check: many(90_123)},
		{Name: "entry-largest", Description: "an entry of up to 50 MiB can be read back, unless StoreLog refuses it", Source: "api.go:ApplyLog", Large: true, check: keepsLargest},
		{Name: limitRule, Description: "an entry of 50 MiB, the largest that a keyval node writes, is accepted", Reason: "An entry has about the size of its request, which can reach 4 MiB by default, and 48 MiB if max_value_bytes is raised. A node exits if its store refuses one. If you have a lower limit, return an error; the kit then reports the limit.", Source: promised, Large: true, check: acceptsLargest},
		{Name: "space", Description: "the disk space of deleted entries is freed or reused", Reason: "A node appends forever. The kit writes 256 MiB, deletes nearly all of it, and expects at least a quarter back.", Source: promised, Large: true, check: spaceGivenBack},
	}
}

// largestEntry is the largest request body that a node accepts, 48 MiB, with room for what the node adds.
const largestEntry = 50 << 20

const (
	limitRule   = "entry-limit"
	limitPrefix = "the store accepts entries of only about "
)

func entryOfSize(size int) *raft.Log {
	data := make([]byte, 0, size)
	for len(data) < size {
		data = append(data, noise()[:min(size-len(data), noiseSize-1)]...) // no block is a copy of another
	}
	return &raft.Log{Index: 1, Term: 1, Data: data}
}

// keepsLargest halves the entry until the store accepts it. A store may have a limit, but
// must not acknowledge what it cannot read.
func keepsLargest(l *lab) error {
	for size := largestEntry; size > 1<<20; size /= 2 {
		fresh, err := l.another()
		if err != nil {
			return err
		}
		e := entryOfSize(size)
		var refused error
		err = fresh.lasting(func(s logstore.Store) error {
			refused = s.StoreLog(e)
			return refused
		}, having(e))
		if refused == nil {
			return err
		}
	}
	return nil // other rules cover smaller entries
}

// acceptsLargest finds the store's limit, to the nearest MiB, if it is too low.
func acceptsLargest(l *lab) error {
	try := func(size int) error {
		fresh, err := l.another() // a store may accept nothing after an error
		if err != nil {
			return err
		}
		defer os.RemoveAll(fresh.dir) //nolint:errcheck // it only saves space
		return fresh.with(logstore.Options{}, func(s logstore.Store) error { return s.StoreLog(entryOfSize(size)) })
	}
	err := try(largestEntry)
	if err == nil {
		return nil
	}
	const overhead = 4 << 10 // a store's limit usually includes its own header
	limit := sort.Search(largestEntry>>20, func(mib int) bool { return try((mib+1)<<20-overhead) != nil })
	return fmt.Errorf("%s%d MiB: %w", limitPrefix, limit, err)
}

// another returns a lab with a new, empty directory.
func (l *lab) another() (*lab, error) {
	dir, err := os.MkdirTemp(l.dir, "store")
	return l.in(dir), err
}

// many stores 100,000 entries, cuts the beginning up to cut, and looks at both
// ends and at some in between.
func many(cut uint64) func(*lab) error {
	const n, batch = 100_000, 1000
	return func(l *lab) error {
		return l.lasting(
			func(s logstore.Store) error {
				for i := uint64(1); i <= n; i += batch {
					l.alive()
					if err := s.StoreLogs(entries(i, i+batch-1, 1)); err != nil {
						return err
					}
				}
				if cut == 0 {
					return nil
				}
				return s.DeleteRange(1, cut)
			},
			func(s logstore.Store) error {
				for i := uint64(1); i <= n; i++ {
					if i > 2 && i%97 != 0 && i+2 < n && (i+2 < cut || i > cut+2) {
						continue
					}
					if err := present(s, i, i > cut); err != nil {
						return err
					}
				}
				return errors.Join(bounded(s, cut+1, n), absent(s, n+1))
			})
	}
}

func present(s logstore.Store, i uint64, want bool) error {
	if !want {
		return compacted(s, entry(i, 1))
	}
	var got raft.Log
	if err := s.GetLog(i, &got); err != nil {
		return fmt.Errorf("GetLog(%d): %w", i, err)
	}
	return sameEntry(&got, entry(i, 1))
}

// spaceGivenBack writes up to 256 MiB and keeps less than 2 MiB. A store may preallocate and
// clean up lazily, but must free at least a quarter of what was written. That leaves room for
// two of raft-wal's default segments of 64 MiB. A store that has done so halfway passes early.
func spaceGivenBack(l *lab) error {
	const (
		size, batch, n = 64 << 10, 16, 4096
		keep           = 16
		written        = size * n
	)
	random := rand.NewChaCha8([32]byte{1}) // incompressible data
	return l.with(logstore.Options{}, func(s logstore.Store) error {
		first := uint64(1)
		for i := uint64(1); i <= n; i += batch {
			var logs []*raft.Log
			for j := range uint64(batch) {
				data := make([]byte, size)
				_, _ = random.Read(data) // never fails
				logs = append(logs, &raft.Log{Index: i + j, Term: 1, Data: data})
			}
			l.alive()
			if err := s.StoreLogs(logs); err != nil {
				return err
			}
			if i > keep {
				if err := s.DeleteRange(first, i-keep); err != nil {
					return err
				}
				first = i - keep + 1
			}
			if i+batch-1 != n/2 {
				continue
			}
			if used, err := usage(l.dir); err == nil && used <= written/2/4*3 {
				return nil
			}
		}
		return l.shrinksTo(written / 4 * 3)
	})
}

func (l *lab) shrinksTo(most int64) error {
	for began := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		used, err := usage(l.dir)
		if err == nil && used <= most {
			return nil
		}
		if time.Since(began) > l.patience {
			return fmt.Errorf("the directory uses %d bytes, error %v; want at most %d", used, err, most)
		}
	}
}

// usage returns the disk space that the files use, which is less than their size if they
// are sparse.
func usage(dir string) (used int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil // it was removed meanwhile
		}
		if err == nil && info.Mode().IsRegular() {
			used += diskUsage(info)
		}
		return err
	})
	return used, err
}
