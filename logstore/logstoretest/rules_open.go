package logstoretest

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

func openRules() []Rule {
	const opener, options = "logstore/logstore.go:Opener", "logstore/logstore.go:Options"
	return []Rule{
		{Name: "unknown-setting", Description: "an unknown setting returns a logstore.ArgError that names it", Reason: "Options.Arg holds the user's settings, as in -log-store=mine:size=4. keyval reports the error as a mistake in the command line.", Source: options, check: unknownSetting},
		{Name: "unknown-setting-touches-nothing", Description: "an unknown setting is rejected before the directory is modified", Reason: "A typo must leave no files behind.", Source: options, check: unknownTouchesNothing},
		{Name: "no-directory", Description: "opening a missing directory fails and does not create it", Reason: "It may be on a disk that is not mounted.", Source: opener, Durable: true, check: noDirectory},
		{Name: "two-opens", Description: "opening a store that is already open fails immediately", Reason: "Two writers would corrupt the log. Use a lock that ends with the process, such as flock: one that survives a crash would prevent the restart.", Source: opener, Durable: true, check: twoOpens(logstore.Options{})},
		{Name: "two-opens-read-only", Description: "a read-only open fails immediately while the store is open for writing", Source: opener, Durable: true, check: twoOpens(logstore.Options{ReadOnly: true})},
		{Name: "two-opens-harmless", Description: "a rejected second open does not affect the open store", Source: opener, Durable: true, check: refusedOpenIsHarmless},
	}
}

const noSuchSetting = "no-such-setting=1"

func unknownSetting(l *lab) error {
	s, err := l.open(l.dir, logstore.Options{Arg: noSuchSetting})
	if err == nil {
		return errors.Join(errors.New("got no error"), s.Close())
	}
	if !errors.As(err, new(*logstore.ArgError)) || !strings.Contains(err.Error(), "no-such-setting") {
		return fmt.Errorf("got %q, want a logstore.ArgError that names no-such-setting", err)
	}
	return nil
}

func unknownTouchesNothing(l *lab) error {
	if s, err := l.open(l.dir, logstore.Options{Arg: noSuchSetting}); err == nil {
		return errors.Join(errors.New("got no error"), s.Close())
	}
	return wantNothing(l.dir)
}

func wantNothing(dir string) error {
	left, err := os.ReadDir(dir)
	if err != nil || len(left) > 0 {
		return fmt.Errorf("got %v in the directory, error %v; want nothing", left, err)
	}
	return nil
}

func noDirectory(l *lab) error {
	missing := filepath.Join(l.dir, "missing")
	if s, err := l.open(missing, logstore.Options{}); err == nil {
		return errors.Join(errors.New("got no error"), s.Close())
	}
	return wantNothing(l.dir)
}

// refuses opens the store, which is open, and wants an error soon.
func (l *lab) refuses(o logstore.Options) error {
	answer := make(chan error, 1)
	go func() {
		defer func() {
			if p := recover(); p != nil {
				answer <- panicError(p)
			}
		}()
		second, err := l.open(l.dir, o)
		if err != nil {
			answer <- nil
			return
		}
		answer <- errors.Join(errors.New("got no error"), second.Close())
	}()
	select {
	case err := <-answer:
		return err
	case <-time.After(l.patience):
		return fmt.Errorf("the second open is still blocked after %v", l.patience)
	}
}

func twoOpens(o logstore.Options) func(*lab) error {
	return func(l *lab) error {
		return l.with(logstore.Options{}, func(logstore.Store) error { return l.refuses(o) })
	}
}

func refusedOpenIsHarmless(l *lab) error {
	return l.steps(
		func(s logstore.Store) error {
			return errors.Join(l.refuses(logstore.Options{}), fill(s), l.refuses(logstore.Options{}), filled(s))
		},
		filled)
}

const promised = "logstore/logstore.go:Store"

func closeRules() []Rule {
	return []Rule{
		{Name: "close-twice", Description: "Close can be called twice", Reason: "Close releases every file and lock, because the same process may open the store again.", Source: promised, check: closeTwice},
		{Name: "read-after-close", Description: "reads after Close fail with an error other than not found", Reason: "A closed store must not look like an empty one.", Source: promised, check: readAfterClose},
		{Name: "write-after-close", Description: "writes after Close fail and change nothing", Source: promised, check: writeAfterClose},
		{Name: "close-while-reading", Description: "Close during reads causes errors at worst", Source: promised, check: closeWhileReading},
	}
}

func closeTwice(l *lab) error {
	s, err := l.open(l.dir, logstore.Options{})
	if err != nil {
		return err
	}
	return errors.Join(s.Close(), s.Close())
}

// reads and writes are all calls of a Store but Close.
func reads(s logstore.Store) map[string]error {
	_, first := s.FirstIndex()
	_, last := s.LastIndex()
	_, get := s.Get([]byte("key"))
	_, getUint64 := s.GetUint64([]byte("number"))
	return map[string]error{
		"FirstIndex": first, "LastIndex": last, "Get": get, "GetUint64": getUint64,
		"GetLog": s.GetLog(1, new(raft.Log)),
	}
}

func writes(s logstore.Store) map[string]error {
	return map[string]error{
		"StoreLog":    s.StoreLog(entry(11, 1)),
		"StoreLogs":   s.StoreLogs(entries(11, 12, 1)),
		"DeleteRange": s.DeleteRange(1, 1),
		"Set":         s.Set([]byte("key"), []byte("other")),
		"SetUint64":   s.SetUint64([]byte("number"), 9),
	}
}

func wantErrors(calls map[string]error) error {
	for name, err := range calls {
		if err == nil {
			return fmt.Errorf("%s: got no error", name)
		}
	}
	return nil
}

func fill(s logstore.Store) error {
	return errors.Join(
		s.StoreLogs(entries(1, 10, 1)), s.Set([]byte("key"), []byte("value")), s.SetUint64([]byte("number"), 5), vote(s, 5, "node1"))
}

func filled(s logstore.Store) error {
	return errors.Join(
		has(s, entries(1, 10, 1)...), wantValue(s, "key", "value"), wantNumber(s, "number", 5), wantVote(s, 5, "node1"))
}

// closed returns a store that was filled and closed.
func (l *lab) closed() (logstore.Store, error) {
	s, err := l.open(l.dir, logstore.Options{})
	if err != nil {
		return nil, err
	}
	return s, errors.Join(fill(s), s.Close())
}

func readAfterClose(l *lab) error {
	s, err := l.closed()
	if err != nil {
		return err
	}
	for name, err := range reads(s) {
		if err == nil || err == raft.ErrLogNotFound || err.Error() == "not found" { //nolint:errorlint // the rule
			return fmt.Errorf("%s: got %v, want an error other than not found", name, err)
		}
	}
	return nil
}

func writeAfterClose(l *lab) error {
	s, err := l.closed()
	if err != nil {
		return err
	}
	if err := wantErrors(writes(s)); err != nil || l.volatile {
		return err
	}
	return l.with(logstore.Options{}, filled)
}

// closeWhileReading accepts any error once the store is closing.
func closeWhileReading(l *lab) error {
	s, err := l.open(l.dir, logstore.Options{})
	if err != nil {
		return err
	}
	if err := fill(s); err != nil {
		return errors.Join(err, s.Close())
	}
	var done atomic.Bool
	var begun sync.WaitGroup
	begun.Add(2)
	read := func() error {
		for begun.Done(); !done.Load(); {
			_ = reads(s)
		}
		return nil
	}
	err = together(read, read, func() error {
		defer done.Store(true)
		begun.Wait()
		return s.Close()
	})
	return errors.Join(err, s.Close())
}

func readOnlyRules() []Rule {
	const options = "logstore/logstore.go:Options"
	return []Rule{
		{Name: "read-only-missing", Description: "a read-only open of a missing store fails", Source: options, check: readOnlyMissing},
		{Name: "read-only-makes-nothing", Description: "a read-only open of a missing store creates no files", Source: options, check: readOnlyMakesNothing},
		{Name: "read-only", Description: "a read-only store returns all data", Reason: "keyval log inspect and keyval log verify open the store with Options.ReadOnly.", Source: options, Durable: true, check: readOnlyWith(filled)},
		{Name: "read-only-writes", Description: "writes to a read-only store fail and change nothing", Source: options, Durable: true, check: readOnlyWith(func(s logstore.Store) error {
			return errors.Join(wantErrors(writes(s)), filled(s))
		})},
		{Name: "read-only-changes-nothing", Description: "a read-only store modifies no files", Reason: "Operators inspect a node that may be damaged, and must not change the evidence, not even a modification time. Create no lock file, and skip a torn record instead of truncating it.", Source: options, Durable: true, check: readOnlyChangesNothing},
		{Name: "write-after-read-only", Description: "a store can be opened for writing after a read-only open", Source: options, Durable: true, check: writeAfterReadOnly},
		{Name: "read-only-after-crash", Description: "a read-only open after the process was killed returns all data, including data in a write-ahead log", Reason: "If your engine has such a log, replay it in memory.", Source: options, Durable: true, check: readOnlyAfterCrash},
	}
}

func readOnlyMissing(l *lab) error {
	s, err := l.open(l.dir, logstore.Options{ReadOnly: true})
	if err == nil {
		return errors.Join(errors.New("got no error"), s.Close())
	}
	return nil
}

func readOnlyMakesNothing(l *lab) error {
	return errors.Join(readOnlyMissing(l), wantNothing(l.dir))
}

func readOnlyWith(do func(logstore.Store) error) func(*lab) error {
	return func(l *lab) error {
		if err := l.with(logstore.Options{}, fill); err != nil {
			return err
		}
		return l.with(logstore.Options{ReadOnly: true}, do)
	}
}

func readOnlyChangesNothing(l *lab) error {
	if err := l.with(logstore.Options{}, fill); err != nil {
		return err
	}
	before, err := dirState(l.dir)
	if err != nil {
		return err
	}
	err = l.with(logstore.Options{ReadOnly: true}, func(s logstore.Store) error {
		_ = writes(s)
		return filled(s)
	})
	if err != nil {
		return err
	}
	after, err := dirState(l.dir)
	if err != nil {
		return err
	}
	if !maps.Equal(before, after) {
		return fmt.Errorf("the directory changed:\nfrom %v\nto   %v", before, after)
	}
	return nil
}

func writeAfterReadOnly(l *lab) error {
	if err := readOnlyWith(filled)(l); err != nil {
		return err
	}
	return l.steps(
		func(s logstore.Store) error { return errors.Join(filled(s), s.StoreLog(entry(11, 1))) },
		having(entries(1, 11, 1)...))
}

// readOnlyAfterCrash copies the files of an open store, which is what a killed process
// leaves behind.
func readOnlyAfterCrash(l *lab) error {
	live, left := filepath.Join(l.dir, "live"), filepath.Join(l.dir, "left")
	if err := os.Mkdir(live, 0o700); err != nil {
		return err
	}
	err := l.in(live).with(logstore.Options{}, func(s logstore.Store) error {
		return errors.Join(fill(s), copyFiles(left, live))
	})
	if err != nil {
		return err
	}
	return l.in(left).with(logstore.Options{ReadOnly: true}, filled)
}

// copyFiles starts over if the store removes a file during the copy, as some do in the
// background.
func copyFiles(to, from string) (err error) {
	for range 10 {
		if err = os.CopyFS(to, os.DirFS(from)); !errors.Is(err, os.ErrNotExist) {
			return err
		}
		if err := os.RemoveAll(to); err != nil {
			return err
		}
	}
	return err
}

// dirState returns a snapshot of a directory's contents, for detecting changes.
func dirState(dir string) (map[string]string, error) {
	files := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		what := fmt.Sprintf("%v, modified %v", info.Mode(), info.ModTime())
		if info.Mode().IsRegular() {
			content, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			what = fmt.Sprintf("%s, %d bytes, sum %x", what, len(content), sha256.Sum256(content))
		}
		files[path] = what
		return nil
	})
	return files, err
}
