// Package tlsprobe finds out by observation whether a transport encrypts. It needs nothing from the
// transport beyond [rafttransport.Opener].
//
// It opens a receiver and a sender with a certificate that nothing else trusts, and sends Raft
// requests from one to the other. The evidence for TLS is that the certificate's private key signs
// a handshake, which also shows if the transport copies or rebuilds its tls.Config, and on any kind
// of connection. Three more trials look for evidence against it: a relay between the two reads what
// they send, a sender without TLS calls the receiver, and the sender calls a receiver without TLS.
// If the transport has to copy the private key, which hides its use, those three trials decide. If it
// ignores the certificate, it passes only if the relay sees TLS and nothing readable.
//
// The instances listen at temporary local addresses, so the advertised address need not be
// reachable. A transport that does not listen where it is told to is opened once, at the node's own
// address, and calls itself; the trials without TLS are then left out. The relay needs a TCP or Unix
// socket address.
//
// The probe finds mistakes. It is no defense against a transport that sets out to deceive it.
package tlsprobe
