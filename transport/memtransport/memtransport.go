// Package memtransport is the former import path of the in-process network for tests.
//
// Deprecated: Use github.com/forkbikash/keyval/rafttransport/memtransport.
package memtransport

import "github.com/forkbikash/keyval/rafttransport/memtransport"

// Any matches every node, in place of a node name.
const Any = memtransport.Any

// MinLatency is the minimum delivery time of a message.
const MinLatency = memtransport.MinLatency

type (
	// Network connects the transports that it opens.
	Network = memtransport.Network

	// Link describes how messages travel in one direction.
	Link = memtransport.Link

	// Message is a request or a response in transit.
	Message = memtransport.Message

	// Fate is what happens to a message.
	Fate = memtransport.Fate

	// Event is something that happens to a message.
	Event = memtransport.Event
)

// What can happen to a message.
const (
	Sent    = memtransport.Sent
	Held    = memtransport.Held
	Copied  = memtransport.Copied
	Dropped = memtransport.Dropped
	Cut     = memtransport.Cut
	Arrived = memtransport.Arrived
	Refused = memtransport.Refused
)
