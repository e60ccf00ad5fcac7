package members

import (
	"errors"
	"fmt"

	"github.com/forkbikash/keyval/core/internal/outcome"
)

// A Refusal explains why a change was rejected. Nothing was changed.
type Refusal struct {
	Code   string // such as [api.RefusedQuorum]
	Detail string
}

func (e *Refusal) Error() string { return e.Detail }

func refuse(code, format string, a ...any) error { return &Refusal{code, fmt.Sprintf(format, a...)} }

// errEndedEarly is returned for a request that ended before its change started.
var errEndedEarly = fmt.Errorf("%w: the request was canceled or timed out before the change started", outcome.ErrBusy)

// unknownOnceBegun converts the error of a change whose first step is already committed. The error
// of the second step may claim that nothing was proposed, which is false for the change as a whole:
// the next reconcile continues it.
func unknownOnceBegun(err error) error {
	var refused *Refusal
	if err == nil || errors.Is(err, outcome.ErrUnknown) || errors.As(err, &refused) {
		return err
	}
	return fmt.Errorf("%w: the change is incomplete: %s", outcome.ErrUnknown, err)
}

// unknownIf is unknownOnceBegun for a change whose first step is optional.
func unknownIf(begun bool, err error) error {
	if begun {
		return unknownOnceBegun(err)
	}
	return err
}
