// Package transport is the contract between keyval and the transport that connects its
// nodes.
//
// The built-in transports are tcp and grpctransport, each with an Open function of type
// [Opener]. The types here are aliases for those of package rafttransport, whose module
// depends on hashicorp/raft and little else. A transport written against it works in any
// program built on hashicorp/raft.
package transport
