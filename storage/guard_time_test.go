package storage_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/pebblestore"
	"github.com/forkbikash/keyval/storage/walstore"
	"github.com/forkbikash/keyval/storage/wrapped"
)

// retimed is a store that returns a different AppendedAt than it was given.
type retimed struct {
	logstore.Store
	change func(time.Time) time.Time
}

func (s retimed) GetLog(index uint64, l *raft.Log) error {
	err := s.Store.GetLog(index, l)
	l.AppendedAt = s.change(l.AppendedAt)
	return err
}

func boltWithTimes(change func(time.Time) time.Time) logstore.Opener {
	return func(dir string, o logstore.Options) (logstore.Store, error) {
		s, err := boltstore.Open(dir, o)
		return retimed{s, change}, err
	}
}

var appendedAt = time.Unix(1700000000, 123456789)

// appendOne opens the store in dir, appends an entry, and closes it.
func appendOne(t *testing.T, open logstore.Opener, dir string, index uint64) {
	t.Helper()
	s, err := open(dir, logstore.Options{})
	if err == nil {
		err = errors.Join(s.StoreLog(&raft.Log{Index: index, Term: 1, AppendedAt: appendedAt}), s.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func readOne(t *testing.T, open logstore.Opener, dir string, index uint64) (l raft.Log) {
	t.Helper()
	s, err := open(dir, logstore.Options{})
	if err == nil {
		err = errors.Join(s.GetLog(index, &l), s.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestGuardAcceptsStoresThatChangeAppendedAt(t *testing.T) {
	for name, change := range map[string]func(time.Time) time.Time{
		"rounded": func(at time.Time) time.Time { return at.Truncate(time.Millisecond) },
		"dropped": func(time.Time) time.Time { return time.Time{} },
	} {
		t.Run(name, func(t *testing.T) {
			open, dir := boltWithTimes(change), t.TempDir()
			on := guard.Opener(open, guard.Options{})
			appendOne(t, on, dir, 1)
			appendOne(t, on, dir, 2)
			if got := readOne(t, on, dir, 2); !got.AppendedAt.Equal(appendedAt) {
				t.Errorf("AppendedAt = %v, want %v", got.AppendedAt, appendedAt)
			}
			readOne(t, guard.Opener(open, guard.Options{Mode: guard.Off}), dir, 2)
			if got := readOne(t, open, dir, 2); len(got.Extensions) > 0 {
				t.Errorf("Extensions = %q without the guard, want none", got.Extensions)
			}
		})
	}
}

// An upgraded node can be rolled back only if its new entries have the first checksum format.
func TestGuardKeepsTheFormatOfEarlierReleases(t *testing.T) {
	check := func(name string, l raft.Log) {
		if e := l.Extensions; len(e) != 10 || string(e[5:]) != "\x01kvgd" {
			t.Errorf("%s: the stored Extensions are %q, want a trailer of version 1", name, e)
		}
	}
	for name, open := range map[string]logstore.Opener{"bolt": boltstore.Open, "wal": walstore.Open, "pebble": pebblestore.Open} {
		dir := t.TempDir()
		appendOne(t, func(dir string, o logstore.Options) (logstore.Store, error) {
			s, _, err := wrapped.Open(open, dir, o, wrapped.Options{StallTimeout: time.Hour})
			return s, err
		}, dir, 1)
		check(name, readOne(t, open, dir, 1))
	}
	dir, custom := t.TempDir(), boltWithTimes(time.Time.UTC)
	appendOne(t, guard.Opener(boltstore.Open, guard.Options{}), dir, 1)
	appendOne(t, guard.Opener(custom, guard.Options{}), dir, 2)
	check("an existing log in a custom store", readOne(t, custom, dir, 2))
}
