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
//
// # Design
//
//   - Every voter holds the key, so no machine is irreplaceable. A joining node becomes a voter, so
//     a join token is worth as much as the key anyway.
//   - A certificate names its node in a URI (transport/nodecert), and both ports check it. A node
//     keeps its identity when it moves, and a client certificate never passes as a node's.
//   - There is no revocation list: it would have to name every certificate, and any voter can issue
//     one.
//   - The Raft port rejects only credentials known to have ended, because a returning follower must
//     accept a leader that joined in its absence. The HTTP port catches up first, then rejects
//     unknown ones.
//   - The leader records the key that it sees at a member's address, for one CA. The join format is
//     thus unchanged for older releases, and a rotation can replace keys before the state knows them.
//   - In a rotation the leader pushes certificates and the CA key: a node that served requests for
//     them could not tell a member from a copy of its directory. Each member generates a new key
//     pair, because certificates are public and the old key must not match the new one.
//   - Machines that start together derive the same CA from their shared secret, because they must
//     trust each other before the cluster exists.
//   - An open cluster is secured in replicated steps, and the state machine rejects a step until
//     every member has recorded the previous one. Nodes at adjacent steps can communicate, so none
//     needs a restart or has to be waited for.
//   - The step that issues certificates names the CA, and can be repeated with another. The key stays
//     out of the log, so it can be lost with its leader. No node encrypts yet, so the next starts over.
package authority
