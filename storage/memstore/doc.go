// Package memstore is an in-memory Raft log store, for tests and for nodes that should
// leave nothing on disk. Its contents are lost when it is closed.
//
// Choose it for -inmem clusters and for tests that need no disk. A node that uses it
// forgets its vote when it stops, so it must not rejoin under the same id: Raft relies on
// votes being durable.
//
// It never touches its directory, and each Open returns a new, empty store. It takes no
// settings.
package memstore
