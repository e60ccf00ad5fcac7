package transport

import "github.com/forkbikash/keyval/rafttransport"

type (
	// Transport carries Raft RPCs between nodes.
	Transport = rafttransport.Transport

	// Config is what a transport is opened with.
	Config = rafttransport.Config

	// Opener opens a transport and starts to listen.
	Opener = rafttransport.Opener

	// Encryption is how a transport encrypts that is [Switchable].
	Encryption = rafttransport.Encryption

	// A PeerChecker checks the certificates of open connections.
	PeerChecker = rafttransport.PeerChecker

	// Switchable is a [Transport] whose encryption can change while it is in use.
	Switchable = rafttransport.Switchable

	// Locator is a [Transport] over which nodes find each other that know no more than
	// each other's Raft addresses.
	Locator = rafttransport.Locator
)
