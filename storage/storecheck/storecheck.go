// Package storecheck tries a log store before keyval ranks it, recommends it or moves a log to it.
// Appending and reading alone would not expose a store that skips syncs or cannot truncate its log.
package storecheck

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/syncprobe"
)

// ErrFails is wrapped by the error for a store that hangs, panics, or goes wrong when its log is
// truncated. That error reads well after the store's name. Any other means that the trial did not finish.
var ErrFails = errors.New("fails")

// ScratchPrefix begins the names of the temporary directories that this package creates.
const ScratchPrefix = ".keyval-scratch-"

// Volatile is the Reason in the result for a store that is empty when it is opened again.
const Volatile = "it loses its log when it is closed"

const (
	// stepTimeout limits one step, which writes to the store at most twice.
	stepTimeout = 10 * time.Second
	// grace is how long a canceled trial may take to close its store.
	grace = time.Second
)

// Run probes whether a new store below dir syncs, and whether it keeps its data when its log is
// truncated. It abandons a store that hangs, and removes its files.
func Run(ctx context.Context, dir string, open logstore.Opener, arg string) (syncprobe.Result, error) {
	dir, err := os.MkdirTemp(dir, ScratchPrefix)
	if err != nil {
		return syncprobe.Result{}, err
	}
	r, err := RunIn(ctx, dir, open, arg)
	return r, errors.Join(err, os.RemoveAll(dir))
}

// RunIn is Run for a process that keeps running. It leaves the files of an abandoned store in dir,
// because the store may resume, and exit the process if they are missing.
func RunIn(ctx context.Context, dir string, open logstore.Opener, arg string) (syncprobe.Result, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	t := &trial{open: open, options: logstore.Options{Arg: arg}}
	watchdog := time.AfterFunc(stepTimeout, func() { cancel(t.failure(fmt.Errorf("a call has hung for %v", stepTimeout))) })
	defer watchdog.Stop()
	t.step = func() error {
		watchdog.Reset(stepTimeout)
		return ctx.Err()
	}

	var r syncprobe.Result
	var err error
	done := make(chan struct{})
	go func() {
		r, err = t.run(dir)
		close(done)
	}()
	select {
	case <-done:
		if ctx.Err() == nil {
			return r, err
		}
	case <-ctx.Done():
		select {
		case <-done:
		case <-time.After(grace):
		}
	}
	return syncprobe.Result{}, context.Cause(ctx)
}
