// Package storage is the contract between keyval and a Raft log store.
//
// The built-in stores are its subpackages boltstore, walstore, pebblestore and memstore,
// each with an Open function of type [Opener]. Any of them can be wrapped: guard and
// stall are for production, shadow mirrors a store to a second one, and faulty injects
// faults in tests. Nothing here imports keyval's other modules, so a store written
// against this package works in any program built on hashicorp/raft.
package storage
