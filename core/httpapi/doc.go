// Package httpapi is keyval's HTTP API. Its handlers work on [Node], a small interface that
// core/node implements, and return every error as RFC 9457 problem details.
//
// A request that only the leader can serve reaches it as [Forward] specifies, in at most one hop,
// and is never sent twice. For a write, 504 and any response with "outcome": "unknown" mean that it
// may have been applied or may yet be. Every other error means that it was not and will not be.
//
// A request enters at [Handler.ServeHTTP] in pipeline.go, which shows the order of its steps.
// routes.go names each route's own steps, and they are in the file named after its resource. A step returns
// any error: errors.go finds its code in the service's table, and advice.go says what to do.
//
// It parses and answers. Package core/service decides who may do what, how often, and on which node;
// [New] is given the one that all APIs share.
// Below that, core/leaderlink reaches the leader, core/watch schedules watches, and core/httpapi/internal/opstream
// batches the operations of POST /stream.
//
// This is the edge where time, sockets and untrusted bytes come in. The app
// and tests import it; it knows nothing of storage or transport.
package httpapi
