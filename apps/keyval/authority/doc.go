// Package authority is a cluster's own certificate authority: how it comes into being, what it
// signs, the files that a node keeps of it, and what nodes ask each other to get certificates. Its
// key lies with the voters, each of whom can sign.
//
// A signature alone proves nothing. A certificate is valid only while its origin is in the replicated
// state: a member with that incarnation and key pair or, until the node is admitted, the join token
// that it was issued for. [Credential.Standing] decides.
package authority
