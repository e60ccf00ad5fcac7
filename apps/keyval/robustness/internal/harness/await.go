package harness

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// Patience bounds every wait. Only a hang or a stalled machine comes near it.
const Patience = 5 * time.Minute

// Await polls until cond returns nil. It fails the test after [Patience], and immediately if the error
// is [Final] or one of the test's servers has exited: see [Start].
func Await(t testing.TB, what string, cond func() error) {
	t.Helper()
	must(t, Poll(t, what, cond))
}

// AwaitCall is [Await] for a request that may never get a response, such as one to a former leader.
func AwaitCall(t testing.TB, what string, call func(context.Context) error) {
	t.Helper()
	Await(t, what, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		return call(ctx)
	})
}

// Poll is like [Await], but returns the error.
func Poll(t testing.TB, what string, cond func() error) error {
	// It backs off, because an attempt may start a process or set up TLS.
	for began := time.Now(); ; time.Sleep(min(20*time.Millisecond+time.Since(began)/50, 200*time.Millisecond)) {
		err := cond()
		if err == nil {
			return nil
		}
		if f, ok := errors.AsType[MayBeFinal](err); ok {
			if why := f.Final(); why != nil {
				return fmt.Errorf("waited for %s: %w", what, why)
			}
		}
		if exit := unexpectedExit(t); exit != nil {
			return fmt.Errorf("waited for %s: %w; %w", what, err, exit)
		}
		if time.Since(began) > Patience {
			return fmt.Errorf("waited %v for %s: %w", Patience, what, err)
		}
	}
}

// A MayBeFinal error reports whether it is permanent, and if so, why.
type MayBeFinal interface {
	error
	Final() error
}

// Final marks an error as permanent.
func Final(err error) error { return finalError{err} }

type finalError struct{ error }

func (e finalError) Final() error { return e.error }
