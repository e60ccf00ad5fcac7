package server

import (
	"cmp"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/certs"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/apps/keyval/tracing"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/storage/guard"
)

// What a node has unless told otherwise.
const (
	defaultLogStore  = "bolt"
	defaultTransport = "tcp"
)

// Config is what a node is served with: the flags, checked. Only the plugs'
// own arguments are not, for only the plugs understand them.
type Config struct {
	// Dir is the data directory. An in-memory node ignores it, and may have none.
	Dir string

	// ID is the id asked for. Empty takes the one in the data directory's marker,
	// or defaultID where there is none.
	ID string

	HTTPAddr      string   // to listen on, host:port
	AlsoHTTP      []string // to listen on as well
	HTTPAdvertise string   // what others are told; empty means HTTPAddr
	MetricsAddr   string   // to serve metrics on; empty for nowhere
	AlsoMetrics   []string // to serve them on as well
	Profiles      bool     // served there too, even where MetricsAddr is no loopback address
	RaftAddr      string   // to listen on, in the transport's own form
	RaftAdvertise string   // what peers are told; empty means RaftAddr
	Join          []string // base URLs of nodes to join through, such as http://localhost:11000
	Peers         []string // Raft addresses of such nodes, which are asked there where they serve HTTP
	joinsHTTPS    bool     // one of them was given with https://

	// BootstrapExpect is how many nodes form a new cluster together; 0 when they
	// are not started so.
	BootstrapExpect int

	// ClusterToken is the same at all of them. Nodes with another do not form one with these.
	ClusterToken string

	// Settings are given to a cluster that this node founds. Nil leaves the defaults.
	Settings *commandpb.Settings

	// Nonvoter has the node join as one that does not vote.
	Nonvoter bool

	// LogStore is the log store asked for. An empty name takes the marker's, or
	// defaultLogStore where there is none.
	LogStore  plugs.Choice
	Transport plugs.Choice

	// Certs encrypt what the transport carries, whichever it is. Without files it is
	// plain text.
	Certs Certs

	// Plain lets a node go on without the certificates that it had when it last ran.
	Plain bool

	// HTTPS has the HTTP port encrypt. Without files it is plain text.
	HTTPS HTTPS

	// Secure has the node found a cluster with an authority of its own, that encrypts and demands
	// credentials, or make that of the directory one.
	Secure bool

	// JoinToken is what the node joins such a cluster with; zero for none.
	JoinToken pinned.Token

	// CertHosts are in the certificate that the node has from such a cluster, beside its own hosts.
	CertHosts []string

	// AllowedHosts are the names by which browsers may reach the node in plain HTTP, in addition to
	// its own hosts and CertHosts.
	AllowedHosts []string

	// LogGuard is how the log store is to be guarded. Empty takes the marker's, or
	// guard.On where there is none. It says nothing of a store in memory.
	LogGuard guard.Mode

	// Shadow is the log store that is tried beside the one in use. An empty name
	// is none.
	Shadow plugs.Choice

	// StallTimeout is how long a call of the log store may take before the node
	// ends; 0 for any time.
	StallTimeout time.Duration

	Forward     httpapi.Forward
	Consistency node.Consistency // of reads that do not say
	Raft        node.Timing      // each field is set; a LogCache of 0 is none

	// WatchProgress is how often a watch of etcd's API that asks for it is told the revision while
	// nothing changes. 0 is the default, 10 minutes.
	WatchProgress time.Duration

	LogLevel  slog.Level
	LogFormat string // text or json

	// AuditLog is the file that the audit log goes to, or stderr. Empty is the node's own log,
	// once there are users.
	AuditLog string
	// ReopenAudit has the file opened anew. Nil never does; that it was renamed is noticed all
	// the same.
	ReopenAudit <-chan os.Signal

	Trace tracing.Config // off unless told otherwise

	// Ready is logged once the node serves, instead of a line on standard output. Empty prints that.
	Ready string

	Version string // of the program
}

// Certs are the files of a node's certificates, and what it checks of its peers'.
type Certs struct {
	certs.Files
	Verify certs.Verify

	// Auto has the node make its own certificate and check nobody's: see [certs.Unverified]. Then
	// there are no files.
	Auto bool
}

// HTTPS are the files that a node serves HTTPS with.
type HTTPS struct {
	Cert, Key string
	Clients   string // authorities that clients must have a certificate from; empty for any client

	// SharedAuthority lets one of them be that of the nodes.
	SharedAuthority bool

	MinVersion   uint16 // of TLS; 0 is 1.2
	CipherSuites string // their names, with commas between; empty leaves them to Go

	// Auto is that of [Certs].
	Auto bool
}

// InMemory says whether the node writes nothing at all.
func (c Config) InMemory() bool { return c.LogStore.Name == plugs.InMemory }

// defaultID names a node that was given no id: the Raft address that its peers
// know, without the brackets of IPv6, which an id in a URL cannot have.
func (c Config) defaultID() string {
	addr := c.peerRaftAddr()
	if host, port, err := net.SplitHostPort(addr); err == nil {
		return host + ":" + port
	}
	return addr
}

func (c Config) peerRaftAddr() string { return cmp.Or(c.RaftAdvertise, c.RaftAddr) }
func (c Config) peerHTTPAddr() string { return cmp.Or(c.HTTPAdvertise, c.HTTPAddr) }
