package logstoretest

import (
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

const (
	filesRule = "many-files"

	// filesBatch is the number of entries in a batch of the rule, which suits files of about
	// filesSize or less. The crash kit checks a store with larger files, in batches of up to maxFilesBatch.
	filesBatch    = 64
	filesSize     = 4 << 20
	maxFilesBatch = 1024

	filesEntrySize = 4 << 10

	// minPerFile is the number of batches that a file must hold for stale records to show.
	minPerFile = 4
)

// A filler appends batches of one size, so that the stale records of a recycled file line up
// with the new ones.
type filler struct {
	dir        string
	batch      int // entries
	perFile    int // batches, as estimated by fill
	next, term uint64
	logs       []*raft.Log // what the store should have
	files      map[string]bool
	alive      func() // see lab
}

// manyFiles fills a store through a dozen changes of files. It then deletes at both ends, and
// reopens the store each time that it has begun another file, which may be a recycled one.
func manyFiles(l *lab, batch int) error {
	fresh, err := l.another()
	if err != nil {
		return err
	}
	// Files that are named after an index get a longer name after the first.
	f := &filler{dir: fresh.dir, batch: batch, next: 999_999, term: 1, alive: l.alive}
	holds := func(s logstore.Store) error { return hasCore(s, f.logs...) }
	// round deletes the entries between two points of the log, which are given in quarters.
	round := func(from, to, changes int) func(logstore.Store) error {
		return func(s logstore.Store) error {
			if err := holds(s); err != nil {
				return err
			}
			err := f.delete(s, len(f.logs)*from/4, len(f.logs)*to/4)
			if err == nil {
				_, err = f.appendPast(s, changes, (changes+1)*f.perFile+1)
			}
			if err != nil {
				return err
			}
			return holds(s)
		}
	}
	if err := fresh.steps(f.fill, round(2, 4, 1), round(0, 2, 1), round(0, 3, 2), round(0, 4, 1), holds); err != nil {
		return fmt.Errorf("%w (check the order in which files are read, and that a reused file is cleared)", err)
	}
	// A batch that is large against a file may have overwritten all stale records of a recycled one.
	if f.perFile < minPerFile && batch > 4 {
		return manyFiles(l, max(batch/16, 1))
	}
	return nil
}

// fill appends through a dozen changes of files, and estimates how many batches a file holds.
func (f *filler) fill(s logstore.Store) error {
	const (
		dozen       = 12
		firstWithin = 80 // batches, after which the store is taken to have one file
		allWithin   = 256
	)
	first, err := f.appendPast(s, 1, firstWithin)
	if err != nil || first == firstWithin {
		f.perFile = minPerFile
		return err
	}
	rest, err := f.appendPast(s, dozen-1, allWithin-first)
	f.perFile = (first + rest) / dozen
	if first+rest == allWithin { // there were fewer changes
		f.perFile = max(f.perFile, first)
	}
	return err
}

// appendPast appends until the store has begun new files that many times, and once more, so that
// the last file is partly filled. It returns the number of batches, which is at most limit.
func (f *filler) appendPast(s logstore.Store, changes, limit int) (batches int, err error) {
	f.sawNewFile()
	for ; batches < limit && changes >= 0; batches++ {
		logs := make([]*raft.Log, f.batch)
		for i := range logs {
			at := (f.next*(filesEntrySize+3) + f.term) % (noiseSize - filesEntrySize)
			logs[i] = &raft.Log{Index: f.next, Term: f.term, Data: noise()[at:][:filesEntrySize]}
			f.next++
		}
		f.alive()
		if err := storing(logs...)(s); err != nil {
			return batches, fmt.Errorf("store entries %d to %d: %w", logs[0].Index, f.next-1, err)
		}
		empty := len(f.logs) == 0 // a store may create its first file only now
		f.logs = append(f.logs, logs...)
		if changes == 0 || f.sawNewFile() && !empty {
			changes--
		}
	}
	return batches, nil
}

// delete deletes f.logs[from:to], which is a prefix or a suffix.
func (f *filler) delete(s logstore.Store, from, to int) error {
	low, high := f.logs[from].Index, f.logs[to-1].Index
	if from > 0 {
		f.logs, f.next = f.logs[:from], low
	} else {
		f.logs = f.logs[to:]
	}
	f.term++
	if err := s.DeleteRange(low, high); err != nil {
		return fmt.Errorf("DeleteRange(%d, %d): %w", low, high, err)
	}
	return nil
}

// sawNewFile reports whether the directory has a file that it lacked at the previous call.
func (f *filler) sawNewFile() (found bool) {
	files := make(map[string]bool)
	_ = filepath.WalkDir(f.dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() { // the store may remove a directory meanwhile
			files[path], found = true, found || !f.files[path]
		}
		return nil
	})
	f.files = files
	return found
}
