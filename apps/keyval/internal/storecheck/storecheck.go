// Package storecheck tries a log store before keyval ranks it, recommends it or moves a log to it.
// Appending and reading alone would not expose a store that skips syncs or cannot truncate its log.
package storecheck

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/syncprobe"
)

// ErrTruncation is wrapped by the error for a store that would fail after a snapshot.
var ErrTruncation = errors.New("fails when its log is truncated")

// Run probes whether a new store below dir syncs, and then truncates the log that the probe has written.
func Run(ctx context.Context, dir string, open logstore.Opener, arg string) (syncprobe.Result, error) {
	t := &trial{canceled: ctx.Err}
	r, err := syncprobe.Run(dir, func(dir string, o logstore.Options) (_ logstore.Store, err error) {
		t.Store, err = open(dir, o)
		return t, err
	}, logstore.Options{Arg: arg})
	if t.truncation != nil {
		return r, fmt.Errorf("%w: %w", ErrTruncation, t.truncation)
	}
	return r, err
}

// A trial is a store that truncates its log before it closes.
type trial struct {
	logstore.Store
	canceled   func() error
	last       uint64 // 0 after a failed append, which may fail all later writes too
	truncation error
}

func (t *trial) StoreLogs(logs []*raft.Log) error {
	if err := t.canceled(); err != nil {
		return err
	}
	t.last = 0
	err := t.Store.StoreLogs(logs)
	if err == nil {
		t.last = logs[len(logs)-1].Index
	}
	return err
}

func (t *trial) Close() error {
	defer func() {
		// The store stays open then, because it may still hold its locks.
		if p := recover(); p != nil {
			t.truncation = fmt.Errorf("panic: %v", p)
		}
	}()
	if t.last > 2 {
		t.truncation = truncate(t.Store, t.last)
	}
	return t.Store.Close()
}

// truncate deletes the head of the entries 1 to last, replaces their tail, and deletes the rest.
func truncate(s raft.LogStore, last uint64) error {
	first := last/2 + 1
	if err := s.DeleteRange(1, first-1); err != nil {
		return err
	}
	if err := s.DeleteRange(last, last); err != nil {
		return err
	}
	if err := s.StoreLog(&raft.Log{Index: last, Term: 2}); err != nil {
		return err
	}
	for i := first; i <= last; i++ {
		if err := s.GetLog(i, new(raft.Log)); err != nil {
			return fmt.Errorf("entry %d, which was not deleted: %w", i, err)
		}
	}
	return s.DeleteRange(first, last)
}
