// Package measured reports the latency of log store calls.
//
// Deprecated: use [stall.WrapWith], which reports latencies and detects hangs in one
// wrapper.
package measured

import (
	"time"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/stall"
)

// Call is a kind of call.
//
// Deprecated: use [stall.Call].
type Call = stall.Call

// The kinds of call.
//
// Deprecated: use the constants of package stall.
const (
	Append   = stall.Append
	Read     = stall.Read
	Truncate = stall.Truncate
	Save     = stall.Save
)

// Calls lists all kinds.
//
// Deprecated: use [stall.Calls].
var Calls = stall.Calls()

// Wrap calls observe after each call to s that waits for the disk.
//
// Deprecated: use [stall.WrapWith] with [stall.Options.Observe].
func Wrap(s logstore.Store, observe func(c Call, took time.Duration, err error)) logstore.Store {
	s, _ = stall.WrapWith(s, stall.Options{Observe: observe})
	return s
}
