// Package workload runs clients against a cluster during fault injection. They use the
// whole data API through the Go client, also write without idempotency keys, and record
// everything they observe for package check.
//
// It needs only the cluster's HTTP endpoints, so it works with nodes in virtual time and
// with real processes. A failed call is never an error of the workload: it is recorded as
// an outcome.
package workload
