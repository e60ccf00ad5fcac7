// Package opstream serves streams of operations. An operation is the equivalent of an HTTP request,
// but many are multiplexed on one connection, without HTTP parsing and a flush for each. Package
// client/api/mux has the framing and the client side.
//
// A [Server] bounds the number and size of a stream's operations in flight, and coalesces results
// into one write. Single-key writes, reads and lease renewals that arrive together are served in
// batches, and a follower forwards a batch of writes whole. The stream's [API] serves all other
// operations and formats every error, so that operations get the same responses as requests.
package opstream
