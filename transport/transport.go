package transport

import "github.com/forkbikash/keyval/rafttransport"

type (
	// Transport carries Raft RPCs between nodes.
	Transport = rafttransport.Transport

	// Config holds the settings for opening a transport.
	Config = rafttransport.Config

	// Opener opens a transport and starts listening.
	Opener = rafttransport.Opener

	// Encryption configures how a [Switchable] transport encrypts.
	Encryption = rafttransport.Encryption

	// A PeerChecker checks the certificates of open connections.
	PeerChecker = rafttransport.PeerChecker

	// Switchable is a [Transport] whose encryption can change while it is in use.
	Switchable = rafttransport.Switchable

	// A Notifier is a pipeline that can send requests that get no response.
	Notifier = rafttransport.Notifier

	// Locator is a [Transport] that lets nodes discover each other from their Raft
	// addresses alone.
	Locator = rafttransport.Locator
)
