package rafttransport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"

	"github.com/hashicorp/raft"
)

// Transport carries Raft RPCs between nodes.
//
// What hashicorp/raft relies on, and every Transport must keep:
//   - A request reaches the node that it names by id, or none: two addresses may
//     lead to one node, and one address to another node than it used to.
//   - Heartbeats reach the handler of SetHeartbeatHandler without waiting behind
//     other requests: an AppendEntries with a term and a leader but no previous
//     entry, no entries and no commit index.
//   - A request to a peer that does not answer ends with an error within a minute; a
//     snapshot may take longer, by its size.
//   - A pipeline delivers in order, lets the sender wait when too many requests are
//     without an answer, but never because nobody takes the answers. A transport
//     that has none returns exactly [raft.ErrPipelineReplicationNotSupported].
//   - InstallSnapshot consumes no more of the reader than the request's size, and
//     does not touch it after it has returned.
//   - A request shares no memory with the one that arrives, nor does an answer.
//   - Responding to a request never waits, even if who asked is gone.
//   - Close unblocks every call, releases the address and is safe to call twice.
//   - RequestPreVote of [raft.WithPreVote] is there: without it hashicorp/raft
//     silently runs elections without pre-vote.
//
// Package transporttest holds a transport to this.
type Transport interface {
	raft.Transport
	io.Closer
}

// Config is what a transport is opened with. ID, Bind and ClusterID are set by
// keyval; the rest may be zero.
type Config struct {
	// ID is this node's Raft server id.
	ID string

	// Bind is the address to listen on, in the transport's own form.
	Bind string

	// Advertise is the address that peers are told. Empty means Bind. The
	// transport says which addresses others can reach: one that it knows they
	// cannot, such as a wildcard, is an error.
	Advertise string

	// ClusterID is the cluster that this node belongs to. A peer that names
	// another is refused when it connects, and both sides log it in one line that
	// names the other's cluster. Empty checks nothing.
	ClusterID string

	// HTTPAddr is where other nodes reach this one over HTTP. A [Locator] tells it to those that
	// ask. Empty tells them nothing.
	HTTPAddr string

	// TLS secures the connections, both ways: it is for tls.Server and tls.Client
	// alike. Nil means plain text. A transport that cannot encrypt refuses a Config
	// that has it, so that nobody believes to be encrypted who is not.
	//
	// Certificates and authorities may be renewed while it is in use. Where
	// GetConfigForClient is set, what it returns are the settings of the moment, with
	// RootCAs for dialing too; a transport that dials with TLS itself goes on with
	// the authorities of the start.
	TLS *tls.Config

	// Peers says when the certificate of a peer is no longer accepted. TLS checks a certificate
	// only during the handshake, so a transport asks Peers several times a second for each open
	// connection, and stops using those that it refuses. Nil checks nothing.
	Peers PeerChecker

	// Arg is what follows the colon in -transport=name:arg.
	Arg string

	// Logger receives what the transport has to say. Nil discards it.
	Logger *slog.Logger
}

// A PeerChecker checks the certificates of open connections. It is safe for concurrent use.
type PeerChecker interface {
	// CheckPeer returns an error if the peer that showed leaf must be disconnected.
	CheckPeer(leaf *x509.Certificate) error
}

// Opener opens a transport and starts to listen.
type Opener func(c Config) (Transport, error)

// Encryption is how a transport encrypts that is [Switchable]. The zero value is plain
// text; with TLS alone it is what Config.TLS asks for.
type Encryption struct {
	// TLS is as in [Config]. Nil means plain text, both ways.
	TLS *tls.Config

	// AcceptPlain lets in peers that speak plain text, beside those that encrypt.
	AcceptPlain bool

	// DialPlain calls peers in plain text, while they may call with TLS.
	DialPlain bool
}

// Switchable is a [Transport] whose encryption can change while it is in use. Not every
// transport is: ask for it by type assertion.
type Switchable interface {
	Transport

	// SetEncryption has all connections from now on made as e says. Those that this
	// node made otherwise are replaced once what is under way on them is answered, so
	// that no request fails. Those that peers made otherwise are closed before it
	// returns: have the peers switch first.
	SetEncryption(e Encryption) error
}

// Locator is a [Transport] over which nodes find each other that know no more than each other's
// Raft addresses. Not every transport is: ask for it by type assertion.
type Locator interface {
	Transport

	// Locate returns the [Config.HTTPAddr] of the node at target. Neither has to belong to a
	// cluster, and it is no request of Raft's: nobody has to take those from Consumer.
	Locate(ctx context.Context, target raft.ServerAddress) (httpAddr string, err error)
}
