// Package transport is the root of the module with keyval's Raft transports. Their
// contract is in package github.com/forkbikash/keyval/rafttransport.
//
// The built-in transports are the subpackages tcp and grpctransport, each with an Open
// function of type [rafttransport.Opener]. The module imports nothing from keyval but the
// contract, so its transports work in any program built on hashicorp/raft.
package transport
