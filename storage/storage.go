package storage

import "github.com/forkbikash/keyval/logstore"

type (
	// Store is the former name of [logstore.Store].
	//
	// Deprecated: Use [logstore.Store].
	Store = logstore.Store

	// Scrubber is the former name of [logstore.Scrubber].
	//
	// Deprecated: Use [logstore.Scrubber].
	Scrubber = logstore.Scrubber

	// Options is the former name of [logstore.Options].
	//
	// Deprecated: Use [logstore.Options].
	Options = logstore.Options

	// ArgError is the former name of [logstore.ArgError].
	//
	// Deprecated: Use [logstore.ArgError].
	ArgError = logstore.ArgError

	// Opener is the former name of [logstore.Opener].
	//
	// Deprecated: Use [logstore.Opener].
	Opener = logstore.Opener
)
