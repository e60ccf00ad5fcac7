package rafttransport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"

	"github.com/hashicorp/raft"
)

// Transport carries Raft RPCs between nodes.
//
// keyval expects these guarantees of every Transport. hashicorp/raft relies on some of them:
//   - A request reaches the node that it names by id, or no node at all. Two addresses
//     may lead to the same node, and an address may be taken over by another node.
//   - Heartbeats reach the handler given to SetHeartbeatHandler without queuing behind
//     other requests. A heartbeat is an AppendEntries with a term and a leader but no
//     previous entry, no entries and no commit index.
//   - A request to an unresponsive peer fails within a minute, but not while it is still
//     arriving over a thin link. Once a snapshot has arrived, its response may take longer,
//     in proportion to its size.
//   - A pipeline delivers in order. It blocks the sender when too many requests are in
//     flight, but never because responses are not being read. It allows more of them to a
//     distant peer. A transport without pipelines returns exactly
//     [raft.ErrPipelineReplicationNotSupported].
//   - InstallSnapshot consumes no more of the reader than the request's size, and
//     does not touch it after it has returned.
//   - A request, response or snapshot that was damaged in transit is not delivered, even
//     without TLS. The call fails, and a later one succeeds.
//   - Requests and responses share no memory between sender and receiver, and do not change
//     when later ones arrive.
//   - A response that arrives after its call has failed, or its pipeline was closed, is dropped.
//   - A request may have an entry of 50 MiB.
//   - Responding to a request never blocks, even if the caller is gone.
//   - Close unblocks every call, releases the address and is safe to call twice.
//   - RequestPreVote of [raft.WithPreVote] is implemented: without it hashicorp/raft
//     silently runs elections without pre-vote.
//
// Package transporttest checks all of this.
type Transport interface {
	raft.Transport
	io.Closer
}

// Config holds the settings for opening a transport. ID, Bind and ClusterID are set by
// keyval; the rest may be zero.
type Config struct {
	// ID is this node's Raft server id.
	ID string

	// Bind is the address to listen on, in the transport's own form.
	Bind string

	// Advertise is the address that peers dial. Empty means Bind. The transport rejects
	// an address that it knows peers cannot reach, such as a wildcard.
	Advertise string

	// ClusterID identifies this node's cluster. A peer from another cluster is refused
	// when it connects, and each side logs one line that names the other's cluster. Empty
	// disables the check.
	ClusterID string

	// HTTPAddr is the address at which other nodes reach this one over HTTP. A [Locator]
	// reports it to peers that ask. If it is empty, no address is reported.
	HTTPAddr string

	// TLS secures connections in both directions: it is used for both tls.Server and
	// tls.Client. Nil means plain text. A transport that cannot encrypt must reject a
	// Config that sets TLS, so that traffic is never unencrypted by surprise.
	//
	// keyval does not take that on trust. Before a node uses TLS, it opens the transport a few
	// times with a certificate made for the purpose, at temporary local addresses or else at
	// Bind, and sends requests between the instances. It refuses to start if they did not
	// use that certificate's key, or sent or accepted plain text.
	//
	// Certificates and CAs may be rotated while the transport is in use. If
	// GetConfigForClient is set, it returns the current settings, including the RootCAs
	// for dialing; a transport that dials with TLS directly keeps using the CAs it
	// started with.
	TLS *tls.Config

	// Peers decides when a peer's certificate is no longer accepted. TLS verifies a
	// certificate only during the handshake, so a transport calls Peers several times a
	// second for each open connection and stops using those that it rejects. Nil disables
	// the check.
	Peers PeerChecker

	// Claims is told of other clusters that take this node for a member. A transport need not
	// support it. It may be nil.
	Claims ClaimObserver

	// Tunnels receives the tunnels that peers open to a [Tunneler]. Nil declines them.
	Tunnels TunnelServer

	// Arg is the text after the colon in -transport=name:arg.
	Arg string

	// Logger receives the transport's log messages. Nil discards them.
	Logger *slog.Logger
}

// A PeerChecker checks the certificates of open connections. It is safe for concurrent use.
type PeerChecker interface {
	// CheckPeer returns an error if the peer that presented leaf must be disconnected.
	CheckPeer(leaf *x509.Certificate) error
}

// A ClaimObserver learns that another cluster lists this node, as it does after a member has lost its
// data directory and founded a new cluster.
type ClaimObserver interface {
	// Claimed is called when a peer that asked for this node by its id was refused only because it
	// belongs to another cluster. If this node's id is its address, any id counts. It must not block.
	Claimed(cluster, peer string)
}

// Opener opens a transport and starts listening.
type Opener func(c Config) (Transport, error)

// Encryption configures how a [Switchable] transport encrypts. The zero value is plain
// text; setting only TLS is equivalent to Config.TLS.
type Encryption struct {
	// TLS is as in [Config]. Nil means plain text in both directions.
	TLS *tls.Config

	// AcceptPlain accepts plain-text connections in addition to encrypted ones.
	AcceptPlain bool

	// DialPlain dials peers in plain text while still accepting TLS.
	DialPlain bool
}

// Switchable is a [Transport] whose encryption can change while it is in use. It is
// optional: detect it with a type assertion. keyval refuses to secure a running cluster
// without it, or if a check like that of [Config.TLS] shows that it does not encrypt.
type Switchable interface {
	Transport

	// SetEncryption applies e to all new connections. Outgoing connections that do not
	// match e are replaced once their in-flight requests complete, so no request fails.
	// Incoming connections that do not match are closed before it returns, so switch the
	// peers first.
	SetEncryption(e Encryption) error
}

// Locator is a [Transport] that lets nodes discover each other from their Raft addresses
// alone. It is optional: detect it with a type assertion. Without it, keyval refuses to start
// a node that knows only the Raft addresses of its peers.
type Locator interface {
	Transport

	// Locate returns the [Config.HTTPAddr] of the node at target. Neither node has to
	// belong to a cluster. It is not a Raft RPC, so it works even if Consumer is not
	// being read.
	Locate(ctx context.Context, target raft.ServerAddress) (httpAddr string, err error)
}

// Tunneler is a [Transport] that also carries connections of the program, so that nodes need
// only one port to reach each other. It is optional: detect it with a type assertion. Without it,
// nodes send their HTTP requests to each other's HTTP addresses.
type Tunneler interface {
	Transport

	// Tunnel connects to the [Config.Tunnels] of the node at target, which may be this node or
	// belong to another cluster. The connection is encrypted and authenticated like those of
	// Raft. If that node declines tunnels, conn is nil and httpAddr is its [Config.HTTPAddr].
	//
	// Each end belongs to the program. Closing the transport does not close it, but a peer that
	// [Config.Peers] rejects should.
	Tunnel(ctx context.Context, target raft.ServerAddress) (conn net.Conn, httpAddr string, err error)
}

// A TunnelServer serves the tunnels that a [Tunneler] accepts. It is safe for concurrent use.
type TunnelServer interface {
	// ServeTunnel takes ownership of conn, and returns promptly. The peer has called itself node,
	// and has presented leaf, which is nil without TLS.
	ServeTunnel(conn net.Conn, node string, leaf *x509.Certificate)
}

// A Notifier is a [raft.AppendPipeline] that can also send notices: AppendEntries requests without
// entries, which get no response. A leader announces commits with them, at half the cost of a
// request. It is optional: detect it with a type assertion. Without it, the leader sends requests.
type Notifier interface {
	// Notify sends args in order with the pipeline's requests, and reports whether it did. It
	// never waits for the peer, and may be called concurrently with the pipeline's methods. It
	// may decline any notice, and must decline one whose PrevLogEntry the pipeline's requests
	// have not reached yet. The caller then sends an ordinary request.
	//
	// A notice has no future. If the peer rejects one, a later request of the pipeline fails
	// or is rejected too. The caller must not modify args afterwards.
	Notify(args *raft.AppendEntriesRequest) bool
}

// A Preconnector is a [Transport] that connects to the members before Raft calls them. Followers do not
// call each other, so an election would otherwise depend on DNS, and on firewalls that may admit only
// connections that are already open. It is optional: detect it with a type assertion. Without it,
// connections are made on demand.
type Preconnector interface {
	Transport

	// Preconnect is called about once a second with all members, including this node. While this node is a
	// voter, the transport keeps the connections that it needs to win an election and to lead, and replaces
	// those that end. It releases its connections to nodes and addresses that are no longer listed, but
	// can still call them. It does not wait for the network.
	Preconnect(members []raft.Server)
}

// A PeerWatcher is a [Transport] that helps to notice that a peer's process has died or frozen, so that a
// leader is replaced without waiting for the heartbeat timeout. A wrong report can cause an election, but
// no wrong result. It is optional: detect it with a type assertion. Without it, the timeout applies.
type PeerWatcher interface {
	Transport

	// WatchPeers makes the transport call lost whenever the last connection from a peer has ended. lost
	// does not block or call the transport.
	WatchPeers(lost func(id raft.ServerID))

	// Probe returns nil if the node id answers at target. It uses a new connection, because an old one may
	// be broken although the peer is healthy. The answer must come from the peer's transport: a proxy, or
	// the kernel of a frozen process, accepts connections too. It is not a Raft RPC, so it works even if
	// Consumer is not being read, but it times out and ends with Close as those do.
	Probe(id raft.ServerID, target raft.ServerAddress) error
}
