// Package authority implements a cluster's own certificate authority (CA): its creation, the
// certificates that it signs, the files that a node keeps, and the requests by which nodes obtain
// certificates. Every voter holds the key and can sign.
//
// A signature alone proves nothing. A certificate is valid only while its origin is in the replicated
// state: a member with that incarnation and key pair or, until the node is admitted, the join token
// that it was issued for. [Credential.Standing] decides.
//
// # Joining
//
//  1. The node verifies a member's certificate against the CA that the join token names. Only then
//     does it send the token, and request a certificate for its id, incarnation and hosts.
//  2. The leader signs a ten-minute certificate. Until the node is admitted, it allows only GET
//     /status and the node's own POST /join.
//  3. While the node catches up, it may also query other members, but not act for users. The leader
//     records the public key that it presents at its address.
//  4. The node then gets a member certificate for the same key. A voter also fetches the CA key
//     from another voter.
package authority
