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

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/stable"
)

// Options configure the guard. The zero value works.
type Options struct {
	// Mode selects which parts of the guard are enabled; empty means [On].
	Mode Mode

	// OnFail is called once, with the first error that stops writes: a failed write, or a
	// damaged or unreadable entry. It runs before the failing call returns, or on one of the
	// guard's goroutines if a background write of the mark fails. It should end the process.
	OnFail func(error)

	// AlsoSync lists additional directories to sync after an unclean stop, such as Raft's
	// snapshot directory.
	AlsoSync []string

	// Snapshot is the index of the node's newest snapshot, or 0 if it has none. The node
	// needs all later entries to start, so they are verified on open. Earlier entries are
	// verified only when Raft reads them.
	Snapshot uint64

	// Salvage lets a read-only open succeed although entries or votes that the mark records are missing.
	// Reads still verify checksums.
	Salvage bool

	// Disk stores the mark; nil means the operating system's file system.
	Disk Disk

	// Track, if not nil, runs each write and sync of the guard's open files, so that the caller can
	// detect one that hangs. An error counts as a failed write.
	Track func(name string, run func() error) error
}

// Opener returns an opener that calls open and guards the resulting store. The guard
// keeps [FileName] and its other files in the store's directory. The guarded store implements
// the same optional hashicorp/raft interfaces as the underlying one (v1.7.3 has only
// MonotonicLogStore).
//
// A read-only open ignores the mode and changes nothing. A store without a mark is read
// unchecked. If open has already guarded the store, only o.OnFail applies.
func Opener(open logstore.Opener, o Options) logstore.Opener {
	return func(dir string, so logstore.Options) (logstore.Store, error) {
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
		if o.Track != nil {
			op.Disk = trackedDisk{op.Disk, o.Track}
		}
		if op.logger == nil {
			op.logger = slog.New(slog.DiscardHandler)
		}
		if err := op.syncAfterCrash(); err != nil {
			return nil, err
		}
		var s logstore.Store
		err = catchPanic(op.logger, func() (err error) {
			s, err = open(dir, so)
			return err
		})
		if err != nil {
			return nil, op.explain(err)
		}
		if hasGuard(s, dir) { // two guards would overwrite each other's mark
			op.logger.Warn("the log store is already guarded, so only the settings of its own guard apply", "dir", dir)
			return forward(&guarded{inner: s, stop: op.stop, vote: voteKeeper{plain: true}}, s), nil
		}
		return op.wrap(s)
	}
}

// opening holds the state of one attempt to open a store.
type opening struct {
	Options
	dir, path string
	readOnly  bool
	logger    *slog.Logger
	stop      *failStop

	found foundMark // what the mark holds
	mark  *mark     // nil until the mark is written
}

// syncAfterCrash syncs the directory unless the store was closed cleanly. After a kill,
// files may hold data that exists only in the page cache, and a node must not respond
// based on that. It runs before the store's own recovery, which may persist conclusions
// drawn from such data. The store's lock is not held yet, so only the clean flag of the
// mark is used; syncing a store that another process has open is harmless.
func (o *opening) syncAfterCrash() error {
	if o.readOnly {
		return nil
	}
	found, _ := o.load() // prepare reports the error
	if rec := found.rec; rec.clean || o.Mode == Off && !rec.owned && !rec.rewriting {
		return nil
	}
	if found.version != 0 {
		o.logger.Info("the log store was not closed cleanly: syncing its files before use")
	}
	for _, dir := range append([]string{o.dir}, o.AlsoSync...) {
		if err := o.Disk.SyncTree(dir); err != nil {
			return fmt.Errorf("sync files after an unclean shutdown: %w", err)
		}
	}
	return nil
}

// wrap guards s, and closes s if that fails.
func (o *opening) wrap(s logstore.Store) (logstore.Store, error) {
	l := &checkedLog{deleting: newDiskMutex(), mu: newDiskMutex(), Store: s, dir: o.dir, logger: o.logger, stop: o.stop}
	l.sums.Store(&spans{})
	err := catchPanic(o.logger, func() error { return o.prepare(l) })
	if err == nil {
		g := &guarded{inner: l, stop: o.stop, vote: voteKeeper{mu: newDiskMutex(), inner: s, plain: o.Mode == Off && !o.readOnly, highWater: l.highWater}}
		return forward(g, s), nil
	}
	if errors.As(err, new(*panicError)) {
		return nil, o.explain(err)
	}
	return nil, errors.Join(err, o.closeMark(), s.Close())
}

// explain reports a panic that is not tied to an entry as damage to the store.
func (o *opening) explain(err error) error {
	if !errors.As(err, new(*panicError)) || errors.As(err, new(*damageError)) {
		return err
	}
	return lossError{fmt.Errorf("log store in %s is damaged: %w: %s", o.dir, err, remedy)}
}

func (o *opening) prepare(l *checkedLog) (err error) {
	if o.found, err = o.load(); err != nil {
		return err
	}
	if err := o.resumeRewrite(l.Store); err != nil {
		return err
	}
	value, err := stable.Get(l.Store, guardedKey)
	if err != nil {
		return err
	}
	state := guardState(value)
	if state == halfConverted && !o.found.rec.owned {
		if o.found.rec.sums, err = remainingSums(l.Store, o.found.rec.sums); err != nil {
			return err
		}
	}
	if err := o.check(l); err != nil {
		return err
	}
	switch {
	case o.readOnly:
		return nil
	case o.Mode == Off:
		return o.disable(l, state)
	case state == isGuarded && o.found.version == 0:
		return lossError{fmt.Errorf("%s is missing; it records which entries the log in %s must have: %s", o.path, o.dir, markRemedy(""))}
	}
	if l.detached == nil && hasVerifier(l.Store) {
		if err := o.detach(l, state); err != nil {
			return err
		}
	}
	return o.enable(l, state)
}

// check prepares l for reading, and returns an error if it lacks anything that the mark
// records.
func (o *opening) check(l *checkedLog) error {
	rec := o.found.rec
	first, last, err := bounds(l.Store)
	if err != nil {
		return err
	}
	l.sums.Store(&rec.sums)
	if rec.detached {
		if l.detached, err = o.loadSums(); err != nil {
			return err
		}
	}
	if o.Salvage && o.readOnly {
		return nil
	}
	if err := l.checkBounds(rec, first, last); err != nil {
		return err
	}
	return checkTerms(o.dir, l.Store, rec)
}

// enable starts maintaining the mark. Existing entries count as acknowledged: after an
// unclean stop they have just been synced.
func (o *opening) enable(l *checkedLog, state guardState) error {
	first, last, err := bounds(l.Store)
	if err != nil {
		return err
	}
	was := o.found.rec
	next := record{low: first, high: last, sums: was.sums.since(first), damaged: was.damaged, detached: l.detached != nil}
	if last == 0 {
		next.sums = spans{{0, openEnded}}
	} else {
		next.sums = next.sums.below(last + 1).opened(last + 1) // a crash may have left it beyond a truncated tail
		var end raft.Log
		if err := l.readRequired(last, &end); err != nil {
			return err
		}
		next.highTerm = end.Term
	}
	if err := importTerms(l.Store, &next); err != nil {
		return err
	}
	if err := o.writeMark(next); err != nil {
		return err
	}
	if l.detached != nil {
		if l.detached.file, err = o.Disk.OpenFile(o.sumPath()); err != nil {
			return err
		}
		o.mark.sums = l.detached
		if was.detached && !was.clean {
			if err := l.detached.rewrite(); err != nil {
				return err
			}
		}
	}
	l.sums.Store(&next.sums)
	if err := o.remove(tailCopyName); err != nil { // a crash may have left an unfinished one
		return err
	}
	if err := state.change(l.Store, isGuarded); err != nil {
		return err
	}
	if err := l.verify(o.Snapshot, was.damaged); err != nil {
		return err
	}
	l.last, l.trailer = last, chooseTrailer(l.Store, last)
	l.highWater = newHighWaterMark(o.mark, next, o.Mode == Strict, o.stop)
	l.highWater.start()
	return nil
}

// disable converts the store back to its own format and stops maintaining the mark. It
// changes nothing in a store that was never guarded.
func (o *opening) disable(l *checkedLog, state guardState) error {
	if err := o.removeChecksums(l, state); err != nil {
		return err
	}
	if o.found.version != 0 {
		if err := o.writeMark(record{}); err != nil {
			return err
		}
	}
	l.sums.Store(&spans{})
	l.detached = nil
	if err := errors.Join(o.closeMark(), o.remove(tailCopyName), o.remove(sumFileName)); err != nil {
		return err
	}
	if err := Unguard(l.Store); err != nil {
		return err
	}
	if state == neverGuarded && o.found.version == 0 {
		return nil
	}
	return state.change(l.Store, converted)
}

// writeMark writes rec to the mark, creating a new file if none of the current version
// exists. It leaves the file open.
func (o *opening) writeMark(rec record) error {
	create := o.found.version != markVersion
	if create {
		if err := o.Disk.Create(o.path, encodeMark(rec)); err != nil {
			return fmt.Errorf("create %s: %w", o.path, err)
		}
		o.found = foundMark{version: markVersion}
	}
	if o.mark == nil {
		file, err := o.Disk.OpenFile(o.path)
		if err != nil {
			return err
		}
		o.mark = &mark{file: file, number: o.found.number}
	}
	o.found.rec = rec
	if create {
		return nil
	}
	return o.mark.write(rec)
}

func (o *opening) closeMark() error {
	m := o.mark
	if m == nil {
		return nil
	}
	o.mark = nil
	return m.close()
}

// remove deletes the guard's files whose names start with prefix.
func (o *opening) remove(prefix string) error {
	if d, ok := o.Disk.(remover); ok {
		return d.removeAll(o.dir, prefix)
	}
	return nil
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

func bounds(s logstore.Store) (first, last uint64, err error) {
	if first, err = s.FirstIndex(); err != nil {
		return 0, 0, err
	}
	last, err = s.LastIndex()
	return first, last, err
}

// Closed reports whether the store in dir is guarded and was closed cleanly after its
// last use. It returns false if the process was killed.
func Closed(dir string) bool {
	b, err := os.ReadFile(filepath.Join(dir, FileName))
	if err != nil {
		return false
	}
	found, err := decodeMark(b)
	return err == nil && found.rec.clean
}

// guardedKey is the key under which a store records that it has a mark, so that a missing
// mark is detected.
const guardedKey = "keyval/Guard"

// guardState is the value of guardedKey.
type guardState string

const (
	neverGuarded guardState = ""
	isGuarded    guardState = "\x01"
	converted    guardState = "\x02" // opened with Off

	// halfConverted is what Off left in earlier releases: the vote is converted, but the
	// entries still have their checksums.
	halfConverted guardState = "\x00"
)

func (g guardState) change(s raft.StableStore, to guardState) error {
	if g == to {
		return nil
	}
	return s.Set([]byte(guardedKey), []byte(to))
}

// verify reads every required entry above snapshot, so that a damaged or missing one is
// found at startup rather than through a panic in Raft. It also rereads the entry at
// damaged, if that is not 0.
func (l *checkedLog) verify(snapshot, damaged uint64) error {
	first, last, err := bounds(l.Store)
	if err != nil || last == 0 {
		return err
	}
	var entry raft.Log
	if first <= damaged && damaged <= last && l.sums.Load().has(damaged) {
		if err := l.readRequired(damaged, &entry); err != nil {
			return err
		}
	}
	for _, s := range *l.sums.Load() {
		for i := max(first, s.from, snapshot+1); i <= min(last, s.to); i++ {
			if err := l.readRequired(i, &entry); err != nil {
				return err
			}
		}
	}
	return nil
}

// readRequired reads an entry that must be there.
func (l *checkedLog) readRequired(index uint64, entry *raft.Log) error {
	*entry = raft.Log{} // a store may decode into the old slices, which a cache may share
	err := catchPanic(l.logger, func() error { return l.read(index, entry) })
	if errors.Is(err, raft.ErrLogNotFound) {
		err = errors.New("it is missing")
	}
	if damaged := (*damageError)(nil); err != nil && !errors.As(err, &damaged) {
		err = &damageError{index, l.dir, err}
	}
	return err
}

// panicError holds the value a store panicked with; bbolt, for example, follows corrupt
// page pointers. Such a store must not be closed, because it may still hold locks that
// Close needs.
type panicError struct{ reason any }

func (e *panicError) Error() string { return fmt.Sprintf("the store cannot read it: %v", e.reason) }

// catchPanic runs do and converts a panic into an error.
func catchPanic(logger *slog.Logger, do func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			logger.Debug("the log store panicked", "reason", p, "stack", string(debug.Stack()))
			err = &panicError{p}
		}
	}()
	return do()
}

// checkBounds returns an error if acknowledged entries are missing from either end of the
// log.
func (l *checkedLog) checkBounds(rec record, first, last uint64) error {
	from, to, end := last+1, rec.high, fmt.Sprintf("ends at %d", last)
	switch {
	case rec.high > last && last == 0:
		from, end = max(rec.low, 1), "is empty"
	case rec.high > last:
	case rec.low == 0 || first <= rec.low || len(rec.sums.since(rec.low).below(first)) == 0:
		return l.checkLastTerm(rec)
	default:
		from, to, end = rec.low, first-1, fmt.Sprintf("begins at %d", first)
	}
	gone := fmt.Sprintf("log entries %d to %d", from, to)
	if from == to {
		gone = fmt.Sprintf("log entry %d", from)
	}
	return lossError{fmt.Errorf("%s had been acknowledged, but the log in %s %s: %s", gone, l.dir, end, remedy)}
}

// checkLastTerm returns an error unless the last acknowledged entry has the recorded term. A
// store that lost its latest writes may still hold entries that were since replaced.
func (l *checkedLog) checkLastTerm(rec record) error {
	if rec.highTerm == 0 {
		return nil
	}
	var end raft.Log
	if err := l.readRequired(rec.high, &end); err != nil {
		return err
	}
	if end.Term != rec.highTerm {
		return &damageError{rec.high, l.dir, fmt.Errorf("an entry of term %d had been acknowledged, but the stored one has term %d", rec.highTerm, end.Term)}
	}
	return nil
}
