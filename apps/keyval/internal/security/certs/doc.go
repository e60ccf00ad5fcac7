// Package certs provides a node's certificates: a small certificate authority (CA) for users who
// have none, and TLS configurations that reload when their files change. It does not depend on the
// rest of keyval.
//
// Files are compared by content once a second, which detects every way of replacing them, including
// the symlinks of a mounted secret. GetConfigForClient also supplies the settings for dialing,
// because crypto/tls has no other way to replace the CAs there.
package certs
