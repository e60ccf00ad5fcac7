package storage

import "github.com/forkbikash/keyval/logstore"

// These are aliases for the types of package logstore, which defines the contract in a
// module with few dependencies.
type (
	// Store is a Raft log store: the log, the vote, and a way to close both.
	Store = logstore.Store

	// A Scrubber is a Store that can erase deleted entries from its files.
	Scrubber = logstore.Scrubber

	// Options are the settings that every log store takes. The zero value works.
	Options = logstore.Options

	// An ArgError describes what is wrong with Options.Arg and which values are accepted.
	ArgError = logstore.ArgError

	// Opener opens the log store in dir, creating it there unless o.ReadOnly is set.
	Opener = logstore.Opener
)
