// Package metrics implements a node's Prometheus metrics. Each node has its own registry, so that
// several can run in one process.
//
// Instrumentation is cheap: nothing here blocks, and a write costs a few atomic additions per log
// entry, which it shares with other writes. Everything else is read at scrape time. Labels have low
// cardinality, and clients cannot choose them: member names, routes and kinds of calls.
package metrics
