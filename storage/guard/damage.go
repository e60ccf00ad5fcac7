package guard

import stores "github.com/forkbikash/keyval/storage/internal/damage"

// ErrDamaged matches, with [errors.Is], the errors that say that a log has lost or changed what was stored in
// it. Such an error may also wrap the error of a failed read.
var ErrDamaged = stores.Err

// A lossError is damage that is not tied to one entry.
type lossError struct{ error }

func (e lossError) Unwrap() error        { return e.error }
func (e lossError) Is(target error) bool { return target == ErrDamaged }

func (e *damageError) Is(target error) bool { return target == ErrDamaged }

// Remedy returns the advice that ends the error's text, so that a caller can replace it with its own.
func (lossError) Remedy() string { return remedy }

// Remedy is like that of lossError.
func (*damageError) Remedy() string { return remedy }
