package raftguard

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft stops only once all its outstanding requests are answered, and a peer may be
// paused (waitShutdown in its state.go). Its futures have no timeout either, and a hung disk blocks
// its main loop.
//
// This file can be deleted when Raft stops within a bounded time.

const (
	// stopTimeout bounds the wait for Raft to stop.
	stopTimeout = 10 * time.Second
	// answerTimeout is how long a closing node waits for responses from its peers.
	answerTimeout = 2 * time.Second
)

// Stop stops Raft and closes its transport. It returns once queued entries are stored.
func (r *Raft) Stop() error {
	r.cancel()
	hangUp := func() { _ = r.Transport.(raft.WithClose).Close() } // Raft also closes it and ignores the error
	defer time.AfterFunc(answerTimeout, hangUp).Stop()
	err := Wait(r.Shutdown().Error, stopTimeout)
	close(r.stopped)
	if err == nil {
		err = r.Flush()
	}
	if err != nil {
		return fmt.Errorf("stop Raft: %w", err)
	}
	r.work.Wait()
	return nil
}

// Flush waits a bounded time for queued entries to be stored.
func (r *Raft) Flush() error {
	return Wait(func() error { return r.stored.flush(nil) }, stopTimeout)
}

var errTimeout = errors.New("timed out")

// Wait calls f and waits at most timeout for it to return.
func Wait(f func() error, timeout time.Duration) error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case err := <-done:
		return err
	case <-t.C:
		return errTimeout
	}
}
