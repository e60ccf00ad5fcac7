// Package outcome holds the errors with which both a node and its components say what became of a
// request. Package node exports them.
package outcome

import "errors"

var (
	// ErrUnknown means that the request was proposed, and may or may not be applied.
	ErrUnknown = errors.New("the outcome of the request is unknown")

	// ErrBusy means that the request was not proposed, and may be sent again.
	ErrBusy = errors.New("the node is overloaded")
)

// ErrOtherTerm is how the state machine rejects a forwarded write in another term than that of its tag.
// The follower sends such a write again.
var ErrOtherTerm = errors.New("the write was forwarded to the leader of another term")
