package server

import (
	"cmp"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/certs"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/datadir"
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

// check makes sure that the settings, each right by itself, are so together.
func (c Config) check() error {
	if c.ID == "" {
		if err := cmdline.CheckID(c.defaultID()); err != nil {
			return cmdline.Usagef("the Raft address %s cannot name the node (%w): name it with -id", c.peerRaftAddr(), err)
		}
	}
	if c.Raft.ElectionTimeout < c.Raft.HeartbeatTimeout {
		return cmdline.Usagef("-election-timeout=%v is shorter than -heartbeat-timeout=%v: make it at least as long",
			c.Raft.ElectionTimeout, c.Raft.HeartbeatTimeout)
	}
	if c.InMemory() && c.Shadow.Name != "" {
		return cmdline.Usagef("-shadow-log-store=%s tries a log store beside one on disk, and this node writes nothing: leave one of them out", c.Shadow.Name)
	}
	if c.Nonvoter && c.BootstrapExpect > 0 {
		return cmdline.Usagef("-nonvoter is for a node that joins a cluster, and those of -bootstrap-expect found one and vote: leave out one of them")
	}
	if err := c.checkExpected(); err != nil {
		return err
	}
	if c.Certs != (Certs{}) && !c.Certs.Auto && (c.Certs.CA == "" || c.Certs.Cert == "" || c.Certs.Key == "") {
		return cmdline.Usagef("-raft-ca, -raft-cert and -raft-key go together, and -raft-verify with them: give all three files, or none for plain text")
	}
	if h := c.HTTPS; h != (HTTPS{}) && !h.Auto && (h.Cert == "" || h.Key == "") {
		return cmdline.Usagef("-http-cert and -http-key go together, and -http-ca with them: give both files, or none for plain HTTP")
	}
	if c.Profiles && c.MetricsAddr == "" {
		return cmdline.Usagef("-pprof serves profiles on -metrics-addr: give that, too, or leave it out")
	}
	return c.checkAddresses()
}

// CheckDir makes sure that the settings are right together with what is in Dir.
func (c Config) CheckDir() error {
	secured := c.isSecured()
	if c.joinsHTTPS && c.HTTPS == (HTTPS{}) && !secured {
		return cmdline.Usagef("-join names a node that serves HTTPS, and all nodes of a cluster do so or none: give this one certificates with -http-cert and -http-key, or a token with -join-token-file")
	}
	if secured && (c.Certs != (Certs{}) || c.HTTPS != (HTTPS{})) {
		return cmdline.Usagef("a node has its certificates from its cluster (-secure, -join-token-file, or a directory that remembers them) or from files (-raft-ca, -http-cert and those beside them): leave out one of them")
	}
	if secured || c.Plain || c.InMemory() {
		return nil
	}
	return c.checkPlain()
}

// checkPlain refuses to go on in plain text where a flag or a variable may just have been lost.
func (c Config) checkPlain() error {
	had, err := datadir.Encrypted(c.Dir)
	if err != nil {
		return err
	}
	for _, what := range had {
		switch now := c.encrypted(); {
		case slices.Contains(now, what):
		case what == encryptedRaft:
			return cmdline.Usagef("the node in %s encrypted Raft's connections when it last ran: give it -raft-ca, -raft-cert and -raft-key again, or -plain to go on in plain text", c.Dir)
		case what == encryptedHTTP:
			return cmdline.Usagef("the node in %s served HTTPS when it last ran: give it -http-cert and -http-key again, or -plain to go on in plain text", c.Dir)
		}
	}
	return nil
}

// What a node can have certificates for that are no cluster's own.
const (
	encryptedRaft = "raft"
	encryptedHTTP = "http"
)

// encrypted says for what there are certificates from files.
func (c Config) encrypted() (what []string) {
	if c.Certs != (Certs{}) {
		what = append(what, encryptedRaft)
	}
	if c.HTTPS != (HTTPS{}) {
		what = append(what, encryptedHTTP)
	}
	return what
}

func (c Config) checkAddresses() error {
	if c.HTTPAddr == c.RaftAddr {
		return cmdline.Usagef("-haddr and -raddr are both %s: give them different ports", c.HTTPAddr)
	}
	if address.IsWildcard(c.HTTPAddr) && c.HTTPAdvertise == "" {
		return cmdline.Usagef("-haddr=%s listens on every interface, which other nodes cannot be told: name this host with -haddr-adv=HOST%s",
			c.HTTPAddr, c.HTTPAddr[strings.LastIndexByte(c.HTTPAddr, ':'):])
	}
	for _, url := range c.Join {
		peer := strings.TrimPrefix(url, "http://")
		if !address.IsRemote(peer) {
			continue
		}
		if addr := c.peerRaftAddr(); address.IsLoopback(addr) {
			return unreachable(addr, peer, "Raft", "-raddr")
		}
		if addr := c.peerHTTPAddr(); address.IsLoopback(addr) {
			return unreachable(addr, peer, "HTTP", "-haddr")
		}
	}
	return nil
}

func unreachable(addr, peer, kind, flag string) error {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	return cmdline.Usagef("%s cannot reach this node at its %s address %s: listen on an address of this host with %s=HOST:%s, or name one with %s-adv=HOST:%s",
		peer, kind, addr, flag, port, flag, port)
}

// checkExpected refuses what can never be the set that -bootstrap-expect names. A
// name may lead to many nodes.
func (c Config) checkExpected() error {
	if c.BootstrapExpect < 2 {
		return nil
	}
	if len(c.Join) == 0 {
		return cmdline.Usagef("-bootstrap-expect=%d needs the addresses of the other nodes: name them with -join", c.BootstrapExpect)
	}
	others := 0
	for _, url := range c.Join {
		addr := strings.TrimPrefix(url, "http://")
		if !address.IsLoopback(addr) && !address.IsRemote(addr) {
			return nil
		}
		if addr != c.HTTPAddr && addr != c.peerHTTPAddr() {
			others++
		}
	}
	if others+1 < c.BootstrapExpect {
		return cmdline.Usagef("-bootstrap-expect=%d and -join names %d beside this node: name all %d", c.BootstrapExpect, others, c.BootstrapExpect-1)
	}
	return nil
}

// Logger logs to w as the node does.
func (c Config) Logger(w io.Writer) *slog.Logger {
	o := &slog.HandlerOptions{Level: c.LogLevel, ReplaceAttr: renameDuration}
	if c.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, o))
	}
	return slog.New(slog.NewTextHandler(w, o))
}

// renameDuration keeps the name time for when an event was. hashicorp/raft calls
// durations so too, and of two equal keys in JSON most readers take the last.
func renameDuration(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey && a.Value.Kind() != slog.KindTime {
		a.Key = "duration"
	}
	return a
}
