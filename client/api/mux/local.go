package mux

import "context"

// Local is implemented by the transport of a client that runs in its node's process.
type Local interface {
	// URL returns the address of that node.
	URL() string
	// Read serves a GET operation in the caller's goroutine, as one of the client's open streams would. It returns
	// nil if it has not served the operation.
	Read(ctx context.Context, o *Operation) *Result
}
