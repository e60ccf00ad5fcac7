// Package damage lets a log store say that the contents of its files are wrong, as opposed to a failure to
// read them. Package guard exports the sentinel.
package damage

import "errors"

// Err matches the errors of [Mark].
var Err = errors.New("the log is damaged")

// Mark returns an error with the text of err, that matches both err and [Err].
func Mark(err error) error { return markedError{err} }

type markedError struct{ error }

func (e markedError) Unwrap() error        { return e.error }
func (e markedError) Is(target error) bool { return target == Err }
