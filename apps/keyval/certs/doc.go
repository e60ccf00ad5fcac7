// Package certs provides a node's certificates: a small certificate authority (CA) for users who
// have none, and TLS configurations that reload when their files change. It does not depend on the
// rest of keyval.
package certs
