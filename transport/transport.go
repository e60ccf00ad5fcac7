package transport

import "github.com/forkbikash/keyval/rafttransport"

type (
	// Transport is the former name of [rafttransport.Transport].
	//
	// Deprecated: Use [rafttransport.Transport].
	Transport = rafttransport.Transport

	// Config is the former name of [rafttransport.Config].
	//
	// Deprecated: Use [rafttransport.Config].
	Config = rafttransport.Config

	// Opener is the former name of [rafttransport.Opener].
	//
	// Deprecated: Use [rafttransport.Opener].
	Opener = rafttransport.Opener

	// Encryption is the former name of [rafttransport.Encryption].
	//
	// Deprecated: Use [rafttransport.Encryption].
	Encryption = rafttransport.Encryption

	// PeerChecker is the former name of [rafttransport.PeerChecker].
	//
	// Deprecated: Use [rafttransport.PeerChecker].
	PeerChecker = rafttransport.PeerChecker

	// Switchable is the former name of [rafttransport.Switchable].
	//
	// Deprecated: Use [rafttransport.Switchable].
	Switchable = rafttransport.Switchable

	// Notifier is the former name of [rafttransport.Notifier].
	//
	// Deprecated: Use [rafttransport.Notifier].
	Notifier = rafttransport.Notifier

	// Locator is the former name of [rafttransport.Locator].
	//
	// Deprecated: Use [rafttransport.Locator].
	Locator = rafttransport.Locator
)
