package guard

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/storage"
	"github.com/forkbikash/keyval/storage/internal/optional"
)

// Options say how a store is guarded. The zero value works.
type Options struct {
	// Mode is how much of the guard is in use; empty means [On].
	Mode Mode

	// OnFail is told, once, of the first error after which the store takes no more
	// writes: a write that failed, an entry that is damaged. It is called before
	// the call that met the error returns, and on a goroutine of the guard's own
	// when the mark cannot be written in the background. It is to end the process.
	OnFail func(error)

	// AlsoSync are further directories that are synced together with the store's
	// after an unclean stop, such as the one with Raft's snapshots.
	AlsoSync []string

	// Snapshot is the index of the newest snapshot that the node has, 0 without one.
	// The node needs what comes after it to start, so that is read when the store is
	// opened, and entries up to it only when Raft asks for them.
	Snapshot uint64

	// Disk holds the mark; nil is that of the operating system.
	Disk Disk
}

// Opener returns an opener of the stores that open opens, guarded. It keeps a
// file of its own, [FileName], in the store's directory. What it returns has the
// optional interfaces of hashicorp/raft that the store has (at v1.7.3 there is
// one, MonotonicLogStore).
//
// Opened for reading, nothing changes, and a store that has no mark is read as
// it is; the mode counts for nothing.
func Opener(open storage.Opener, o Options) storage.Opener {
	return func(dir string, so storage.Options) (storage.Store, error) {
		mode, err := ParseMode(string(o.Mode))
		if err != nil {
			return nil, err
		}
		op := &opening{
			Options: o, dir: dir, path: filepath.Join(dir, FileName), readOnly: so.ReadOnly, logger: so.Logger,
			stop: newFailStop(o.OnFail),
		}
		op.Mode = mode
		if op.Disk == nil {
			op.Disk = osDisk{}
		}
		if op.logger == nil {
			op.logger = slog.New(slog.DiscardHandler)
		}
		if err := op.syncAfterCrash(); err != nil {
			return nil, err
		}
		var s storage.Store
		err = guarding(op.logger, func() (err error) {
			s, err = open(dir, so)
			return err
		})
		if err != nil {
			return nil, op.explain(err)
		}
		return op.wrap(s)
	}
}

// opening is one opening of one store.
type opening struct {
	Options
	dir, path string
	readOnly  bool
	logger    *slog.Logger
	stop      *failStop
}

// syncAfterCrash makes durable whatever is in the directory, unless the store
// was closed: after a kill files may hold what only the page cache has, and a
// node must not answer from that. It comes before the store looks at its files
// and draws conclusions that it does sync. The store's lock is not held yet, so
// what the mark says otherwise is not looked at, and to sync the files of a
// store that another process has open does no harm.
func (o *opening) syncAfterCrash() error {
	if o.readOnly || o.Mode == Off {
		return nil
	}
	if b, err := o.Disk.ReadFile(o.path); err == nil {
		if found, err := decodeMark(b); err == nil && found.rec.clean {
			return nil
		}
		o.logger.Info("the log store was not closed: syncing its files before it is used")
	}
	for _, dir := range append([]string{o.dir}, o.AlsoSync...) {
		if err := o.Disk.SyncTree(dir); err != nil {
			return fmt.Errorf("sync what an unclean stop may have left in memory: %w", err)
		}
	}
	return nil
}

// wrap puts the guard around s, and closes it if that fails.
func (o *opening) wrap(s storage.Store) (storage.Store, error) {
	l := &checkedLog{mu: newDiskMutex(), Store: s, dir: o.dir, logger: o.logger, stop: o.stop}
	l.sums.Store(&spans{})
	err := guarding(o.logger, func() error { return o.prepare(l) })
	if err == nil {
		g := &guarded{inner: l, stop: o.stop, vote: voteKeeper{mu: newDiskMutex(), inner: s, plain: o.Mode == Off && !o.readOnly, highWater: l.highWater}}
		return optional.Forward(g, s), nil
	}
	if errors.As(err, new(*panicError)) {
		return nil, o.explain(err)
	}
	if l.highWater != nil {
		err = errors.Join(err, l.highWater.mark.file.Close())
	}
	return nil, errors.Join(err, s.Close())
}

// explain says what a panic is about that no entry explains.
func (o *opening) explain(err error) error {
	if !errors.As(err, new(*panicError)) || errors.As(err, new(*damageError)) {
		return err
	}
	return fmt.Errorf("log store in %s is damaged: %w: %s", o.dir, err, remedy)
}

func (o *opening) prepare(l *checkedLog) error {
	found, err := o.load()
	if err != nil {
		return err
	}
	first, last, err := bounds(l.Store)
	if err != nil {
		return err
	}
	l.sums.Store(&found.rec.sums)
	if err := l.complete(found.rec, first, last); err != nil {
		return err
	}
	if err := checkTerms(o.dir, l.Store, found.rec); err != nil {
		return err
	}
	switch {
	case o.readOnly:
		return nil
	case o.Mode == Off:
		return o.takeOff(l, found, last)
	}
	wasGuarded, err := isGuarded(l.Store)
	if err != nil {
		return err
	}
	if wasGuarded && found.version == 0 {
		return fmt.Errorf("%s is gone, which knows what the log in %s must have: restore it, "+
			"or open the store once with the guard off to go on without that knowledge", o.path, o.dir)
	}
	return o.putOn(l, found, first, last)
}

// putOn begins to keep the mark. Entries that are there are taken for
// acknowledged: after an unclean stop they were just synced.
func (o *opening) putOn(l *checkedLog, found foundMark, first, last uint64) error {
	next := record{low: first, high: last, sums: found.rec.sums.since(first), damaged: found.rec.damaged}
	if last == 0 {
		next.sums = spans{{0, unending}}
	} else {
		next.sums = next.sums.below(last + 1).opened(last + 1) // a crash may have left it past an end that was cut
		var end raft.Log
		if err := l.readDue(last, &end); err != nil {
			return err
		}
		next.highTerm = end.Term
	}
	if err := takeTerms(l.Store, &next); err != nil {
		return err
	}
	if err := o.open(l, next, found); err != nil {
		return err
	}
	l.seal, l.last = true, last
	if err := setGuarded(l.Store, true); err != nil {
		return err
	}
	if err := l.verify(o.Snapshot, found.rec.damaged); err != nil {
		return err
	}
	l.highWater.start()
	return nil
}

// takeOff ends the keeping of the mark, and writes the vote back. A store that
// never had a mark gets none.
func (o *opening) takeOff(l *checkedLog, found foundMark, last uint64) error {
	if found.version != 0 {
		if err := o.open(l, record{sums: found.rec.sums.below(last + 1)}, found); err != nil {
			return err
		}
	}
	if err := TakeOff(l.Store); err != nil {
		return err
	}
	return setGuarded(l.Store, false)
}

// open writes rec to the mark, a new one if there is none of this version.
func (o *opening) open(l *checkedLog, rec record, found foundMark) error {
	reuse := found.version == markVersion
	if !reuse {
		found.number = 0
		if err := o.Disk.Create(o.path, encodeMark(rec)); err != nil {
			return fmt.Errorf("create %s: %w", o.path, err)
		}
	}
	file, err := o.Disk.OpenFile(o.path)
	if err != nil {
		return err
	}
	l.highWater = newHighWaterMark(&mark{file: file, number: found.number}, rec, o.Mode == Strict, func(err error) { o.stop.fail(err) })
	l.sums.Store(&rec.sums)
	if !reuse {
		return nil
	}
	return l.highWater.mark.write(rec)
}

func (o *opening) load() (foundMark, error) {
	b, err := o.Disk.ReadFile(o.path)
	if errors.Is(err, fs.ErrNotExist) {
		return foundMark{}, nil
	}
	if err != nil {
		return foundMark{}, err
	}
	found, err := decodeMark(b)
	if err != nil {
		return foundMark{}, fmt.Errorf("%s %w", o.path, err)
	}
	return found, nil
}

func bounds(s storage.Store) (first, last uint64, err error) {
	if first, err = s.FirstIndex(); err != nil {
		return 0, 0, err
	}
	last, err = s.LastIndex()
	return first, last, err
}

// Closed says whether the store in dir is guarded, and was closed after its last use. One
// whose process was killed was not.
func Closed(dir string) bool {
	b, err := os.ReadFile(filepath.Join(dir, FileName))
	if err != nil {
		return false
	}
	found, err := decodeMark(b)
	return err == nil && found.rec.clean
}

// guardedKey is where a store has noted that there is a mark beside it, so that a
// mark that is gone is missed.
const guardedKey = "keyval/Guard"

var noteGuarded, noteUnguarded = []byte{1}, []byte{0}

func isGuarded(s raft.StableStore) (bool, error) {
	v, err := s.Get([]byte(guardedKey))
	if isMiss(err) {
		return false, nil
	}
	return err == nil && string(v) == string(noteGuarded), err
}

func setGuarded(s raft.StableStore, on bool) error {
	if is, err := isGuarded(s); err != nil || is == on {
		return err
	}
	if on {
		return s.Set([]byte(guardedKey), noteGuarded)
	}
	return s.Set([]byte(guardedKey), noteUnguarded)
}

// verify reads every entry above snapshot that the log must have, so that a damaged
// or missing one is found before a node begins rather than when Raft panics over
// it. It also reads one that was found damaged before, 0 for none.
func (l *checkedLog) verify(snapshot, damaged uint64) error {
	first, last, err := bounds(l.Store)
	if err != nil || last == 0 {
		return err
	}
	var entry raft.Log
	if first <= damaged && damaged <= last && l.sums.Load().has(damaged) {
		if err := l.readDue(damaged, &entry); err != nil {
			return err
		}
	}
	for _, s := range *l.sums.Load() {
		for i := max(first, s.from, snapshot+1); i <= min(last, s.to); i++ {
			if err := l.readDue(i, &entry); err != nil {
				return err
			}
		}
	}
	return nil
}

// readDue reads an entry that must be there.
func (l *checkedLog) readDue(index uint64, entry *raft.Log) error {
	err := guarding(l.logger, func() error { return l.read(index, entry) })
	if errors.Is(err, raft.ErrLogNotFound) {
		err = errors.New("it is missing")
	}
	if damaged := (*damageError)(nil); err != nil && !errors.As(err, &damaged) {
		err = &damageError{index, l.dir, err}
	}
	return err
}

// panicError is what a store panicked with: bbolt trusts its pages, and goes
// where they point. Such a store is not to be closed: it may hold locks that it
// waits for.
type panicError struct{ reason any }

func (e *panicError) Error() string { return fmt.Sprintf("the store cannot read it: %v", e.reason) }

// guarding runs do, and makes an error of a panic in it.
func guarding(logger *slog.Logger, do func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			logger.Debug("the log store panicked", "reason", p, "stack", string(debug.Stack()))
			err = &panicError{p}
		}
	}()
	return do()
}

// complete says which acknowledged entries are missing at the ends of the log.
func (l *checkedLog) complete(rec record, first, last uint64) error {
	from, to, end := last+1, rec.high, fmt.Sprintf("ends at %d", last)
	switch {
	case rec.high > last && last == 0:
		from, end = max(rec.low, 1), "is empty"
	case rec.high > last:
	case rec.low == 0 || first <= rec.low || len(rec.sums.since(rec.low).below(first)) == 0:
		return l.reaches(rec)
	default:
		from, to, end = rec.low, first-1, fmt.Sprintf("begins at %d", first)
	}
	gone := fmt.Sprintf("log entries %d to %d", from, to)
	if from == to {
		gone = fmt.Sprintf("log entry %d", from)
	}
	return fmt.Errorf("%s had been acknowledged, and the log in %s %s: %s", gone, l.dir, end, remedy)
}

// reaches says whether the newest acknowledged entry is the one that is there. A
// store that forgets the newest of what it was told forgets that entries were
// replaced, and has the old ones.
func (l *checkedLog) reaches(rec record) error {
	if rec.highTerm == 0 {
		return nil
	}
	var end raft.Log
	if err := l.readDue(rec.high, &end); err != nil {
		return err
	}
	if end.Term != rec.highTerm {
		return &damageError{rec.high, l.dir, fmt.Errorf("one of term %d had been acknowledged, and it is of term %d", rec.highTerm, end.Term)}
	}
	return nil
}
