// Package storage is the root of the module with keyval's log stores. Their contract is
// in package github.com/forkbikash/keyval/logstore.
//
// The built-in stores are the subpackages boltstore, walstore, pebblestore and memstore,
// each with an Open function of type [logstore.Opener]. Any of them can be wrapped: guard
// and stall are for production, shadow mirrors a store to a second one, and faulty injects
// faults in tests. The module imports nothing from keyval but the contract, so its stores
// work in any program built on hashicorp/raft.
package storage
