// Package rafttransport defines the contract between a program built on hashicorp/raft
// and the transport that connects its nodes.
//
// The module depends on hashicorp/raft and little else. Package transporttest checks a
// transport against the contract, and package memtransport is an in-process transport
// with fault injection.
package rafttransport
