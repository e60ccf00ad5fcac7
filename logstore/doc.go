// Package logstore defines the contract of a log store for hashicorp/raft.
//
// hashicorp/raft has interfaces for the log and for stable storage, but documents little
// of the behavior it relies on. [Store] spells that behavior out, and [Opener] is how a
// program opens a store. A store written against this package works in any program built
// on hashicorp/raft. Package logstoretest checks a store against the contract, including
// under simulated power loss. Package syncprobe estimates whether a store syncs.
//
// The module depends on hashicorp/raft and little else. keyval's own stores, and the
// wrappers that harden any store, are in the module github.com/forkbikash/keyval/storage.
package logstore
