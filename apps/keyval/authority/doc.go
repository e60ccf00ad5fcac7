// Package authority implements a cluster's own certificate authority (CA): its creation, the
// certificates that it signs, the files that a node keeps, and the requests by which nodes obtain
// certificates. Every voter holds the key and can sign.
//
// A signature alone proves nothing. A certificate is valid only while its origin is in the replicated
// state: a member with that incarnation and key pair or, until the node is admitted, the join token
// that it was issued for. [Credential.Standing] decides.
package authority
