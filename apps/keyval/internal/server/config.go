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

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/backend"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cable"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/tracing/traceconfig"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/identity"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/storage/guard"
)

// defaultTransport is the default of -transport.
const defaultTransport = "tcp"

// Config is a node's configuration, built from validated flags. Only the arguments of the log store
// and the transport are not validated yet, since only those backends understand them.
type Config struct {
	// Dir is the data directory. An in-memory node ignores it, so it may be empty.
	Dir string

	// EtcdLayout makes the node treat Dir as etcd does, and convert any data that etcd left there.
	// See [datadir.Options].
	EtcdLayout bool

	// ForceNewCluster makes a node with EtcdLayout the only member of its cluster, once.
	ForceNewCluster bool

	// ID is the requested node ID. If it is empty, the ID comes from the data directory's marker,
	// or from defaultID if there is no marker.
	ID string

	HTTPAddr      string   // listen address, host:port
	AlsoHTTP      []string // additional listen addresses
	PlainHTTP     []string // additional listen addresses that need no TLS, although HTTPS is set
	HTTPAdvertise string   // advertised address; empty means HTTPAddr
	MetricsAddr   string   // listen address for metrics; empty disables it
	AlsoMetrics   []string // additional listen addresses for metrics
	Profiles      bool     // serve pprof there even if MetricsAddr is not a loopback address
	RaftAddr      string   // listen address, in the transport's own format
	RaftAdvertise string   // advertised address; empty means RaftAddr

	identity.Seeds
	joinsHTTPS bool  // a Join address was given with https://
	expectErr  error // why -join is too short for -bootstrap-expect

	// PeerPort makes nodes call each other only at their Raft addresses, if the transport can. A peer
	// that Raft's port admits can then act as any user.
	PeerPort bool

	// ClusterToken must be the same on all nodes that form a new cluster together.
	ClusterToken string

	// Listing is set for a node that is started with etcd's flags.
	Listing Listing

	// Settings apply to a cluster that this node founds. Nil keeps the defaults.
	Settings *commandpb.Settings
	// RaiseQuota lets the quota in Settings raise that of an existing cluster, once this node leads.
	RaiseQuota bool
	// KeepRevisions, unless 0, makes the node compact the history while it leads. It keeps that many
	// revisions, and those of the last five minutes.
	KeepRevisions uint64
	// KeepAge, unless 0, makes the node compact the revisions that are older, while it leads. Unless the
	// setting hide_compacted is on, it leaves at least history_revisions of them.
	KeepAge time.Duration

	// Nonvoter makes the node join as a non-voter.
	Nonvoter bool

	// AutoRejoin lets a node whose files are damaged set them aside and join again, as keyval rejoin
	// does.
	AutoRejoin bool

	// LogStore is the requested log store. If its name is empty, the name comes from the marker, or
	// is [backend.Table.DefaultLogStore] if there is no marker.
	LogStore  backend.Choice
	Transport backend.Choice

	// Certs enable TLS for any transport. The zero value means plaintext.
	Certs Certs

	// Plain lets a node continue without TLS although it used certificates when it last ran.
	Plain bool

	// HTTPS enables TLS on the HTTP port. The zero value means plaintext.
	HTTPS HTTPS

	// Secure makes the node found a secured cluster, with its own CA, TLS and authentication, or
	// secure the existing cluster in Dir.
	Secure bool

	// fixedSnapshots means that a flag sets the timing of snapshots to its default, which then does not
	// follow the size of the state.
	fixedSnapshots bool

	// JoinToken authorizes the node to join a secured cluster. The zero value means none.
	JoinToken      pinned.Token
	tokenErr       error // why the token that was given is unusable; JoinToken is then zero
	skipSavedToken bool  // the cluster has refused the token that keyval rejoin saved

	// CertHosts are added to the node's own hosts in the certificate that a secured cluster issues.
	CertHosts []string

	// AllowedHosts are the names by which browsers may reach the node in plain HTTP, in addition to
	// its own hosts and CertHosts.
	AllowedHosts []string

	// LogGuard is the mode of the log store's guard. If it is empty, the mode comes from the
	// marker, or is guard.On if there is no marker. An in-memory store ignores it.
	LogGuard guard.Mode

	// Shadow is a log store to evaluate alongside the primary one. An empty name means none.
	Shadow backend.Choice

	// StallTimeout is how long a log store call may take before the node exits; 0 means no limit.
	StallTimeout time.Duration
	// SlowAfter is how long such a call may take before the node reports that it is not ready; 0
	// means half of StallTimeout.
	SlowAfter time.Duration
	// KeepSlowLeader and NoEarlyElections are as in [node.Config].
	KeepSlowLeader   bool
	NoEarlyElections bool

	// MaxFormat is as in [node.Config].
	MaxFormat uint32

	Forward     httpapi.Forward
	Consistency node.Consistency // of reads that name none; see httpapi.Options
	Raft        node.Timing      // all fields are set; a LogCache of 0 disables the cache

	// MaxWatches bounds the node's concurrent watches. 0 means the default, 300,000.
	MaxWatches int

	// WatchProgress is the interval of progress notifications on idle etcd watches that request
	// them. 0 means the default, 10 minutes.
	WatchProgress time.Duration
	// EtcdTokenTTL is how long a token of etcd's API lasts without use. 0 means no limit.
	EtcdTokenTTL time.Duration
	// Keepalive configures the pings of etcd's clients, as etcdapi.Keepalive does.
	Keepalive struct{ MinTime, Interval, Timeout time.Duration }

	// EtcdMetrics adds the metrics that etcd's alerts and dashboard read. ExtensiveMetrics adds the
	// latency of calls to those.
	EtcdMetrics, ExtensiveMetrics bool
	// MetricsPrefixes names prefixes in the metrics, even for those who may not read their keys.
	MetricsPrefixes bool

	LogLevel  slog.Level
	LogFormat string // text or json

	// AuditLog is the audit log's file, or stderr. If it is empty, audit events go to the node's
	// own log once there are users.
	AuditLog string
	// ReopenAudit signals that the audit log file should be reopened. It may be nil; a renamed file
	// is detected either way.
	ReopenAudit <-chan os.Signal

	Trace traceconfig.Config // off by default

	// Ready, if set, is logged once the node serves, in place of the usual line on standard output.
	Ready string

	Version string // of the program

	// Addon returns the addon for each start of the node, which passes its cleanups to onClose. It may be nil.
	Addon func(c Config, log *slog.Logger, onClose func(func() error)) Addon
	// Local connects the program that embeds the node. It may be nil.
	Local *Local
	// Cable, unless nil, carries the connections of a node in a test. The transport is then tcp.
	Cable *cable.Cable
	// Log, unless nil, replaces the logger that LogLevel and LogFormat describe.
	Log *slog.Logger
	// NewHTTPPort and NewRaftPort mean that the system has just chosen that port, so no cluster knows it.
	NewHTTPPort, NewRaftPort bool
	// Systemd receives the node's states.
	Systemd NotifySocket
}

// Certs are a node's certificate files for Raft, and how it verifies its peers.
type Certs struct {
	certs.Files
	Verify certs.Verify

	// Auto makes the node use a self-signed certificate and verify no peers, without any files. See
	// [certs.Unverified].
	Auto bool
}

// HTTPS holds the files and TLS options of a node's HTTP port.
type HTTPS struct {
	Cert, Key string
	Clients   string // CAs for client certificates; empty admits any client

	// SharedAuthority allows the nodes' CA to be one of the client CAs.
	SharedAuthority bool

	// IgnoreNames keeps a client certificate from naming a user.
	IgnoreNames bool

	MinVersion   uint16 // minimum TLS version; 0 means 1.2
	CipherSuites string // comma-separated names; empty uses Go's defaults

	// Auto is the same as in [Certs].
	Auto bool
}

// InMemory reports whether the node writes nothing to disk.
func (c Config) InMemory() bool { return c.LogStore.Name == backend.InMemory }

// defaultID returns the ID of a node that was given none: its advertised Raft address without IPv6
// brackets, which an ID cannot contain because it appears in URLs.
func (c Config) defaultID() string {
	addr := c.peerRaftAddr()
	if host, port, err := net.SplitHostPort(addr); err == nil {
		return host + ":" + port
	}
	return addr
}

func (c Config) peerRaftAddr() string { return cmp.Or(c.RaftAdvertise, c.RaftAddr) }
func (c Config) peerHTTPAddr() string { return cmp.Or(c.HTTPAdvertise, c.HTTPAddr) }

// check validates the combination of settings. Each has already been validated on its own.
func (c Config) check() error {
	if c.ID == "" {
		if err := cmdline.CheckID(c.defaultID()); err != nil {
			return cmdline.Usagef("the Raft address %s is not a valid node ID (%w): set one with -id", c.peerRaftAddr(), err)
		}
	}
	if c.Raft.ElectionTimeout < c.Raft.HeartbeatTimeout {
		return cmdline.Usagef("-election-timeout=%v is shorter than -heartbeat-timeout=%v: make it at least as long",
			c.Raft.ElectionTimeout, c.Raft.HeartbeatTimeout)
	}
	if c.InMemory() && c.Shadow.Name != "" {
		return cmdline.Usagef("-shadow-log-store=%s requires a log store on disk, but this node is in memory: omit one of them", c.Shadow.Name)
	}
	if c.Nonvoter && c.BootstrapExpect > 0 {
		return cmdline.Usagef("-nonvoter conflicts with -bootstrap-expect, whose nodes all vote: omit one of them")
	}
	if c.Certs != (Certs{}) && !c.Certs.Auto && (c.Certs.CA == "" || c.Certs.Cert == "" || c.Certs.Key == "") {
		return cmdline.Usagef("-raft-ca, -raft-cert and -raft-key go together, and -raft-verify requires them: give all three files, or none for plaintext")
	}
	if h := c.HTTPS; h != (HTTPS{}) && !h.Auto && (h.Cert == "" || h.Key == "") {
		return cmdline.Usagef("-http-cert and -http-key go together, and -http-ca requires them: give both files, or none for plain HTTP")
	}
	if c.Profiles && c.MetricsAddr == "" {
		return cmdline.Usagef("-pprof serves profiles on -metrics-addr: set -metrics-addr or omit -pprof")
	}
	return c.checkAddresses()
}

// CheckDir validates the settings against the contents of Dir.
func (c Config) CheckDir() error {
	// Whether a data directory is a member's shows only once its log is open: see checkRestart.
	if err := c.checkWithoutData(); err != nil && (c.InMemory() || !datadir.IsDataDir(c.Dir)) {
		return err
	}
	secured := c.isSecured()
	if secured && (c.Certs != (Certs{}) || c.HTTPS != (HTTPS{})) {
		return cmdline.Usagef("a node gets its certificates either from its cluster (-secure, -join-token-file, or a secured data directory) or from files (-raft-ca, -http-cert and related flags): use only one of them")
	}
	if secured || c.Plain || c.InMemory() {
		return nil
	}
	return c.checkPlain()
}

// checkFirstStart validates the settings that a node needs only until it is a member.
func (c Config) checkFirstStart() error {
	if c.tokenErr != nil {
		return c.tokenErr
	}
	if c.expectErr != nil {
		return c.expectErr
	}
	if c.joinsHTTPS && c.HTTPS == (HTTPS{}) && !c.isSecured() {
		return cmdline.Usagef("-join names a node that serves HTTPS, so this node must too: give it certificates with -http-cert and -http-key, or a token with -join-token-file")
	}
	return nil
}

// checkWithoutData validates the settings of a node that is yet to found or join a cluster.
func (c Config) checkWithoutData() error {
	if err := c.checkFirstStart(); err != nil {
		return err
	}
	if authority.IsInvitation(c.JoinToken) && len(c.joinAddrs()) == 0 {
		return cmdline.Usagef("a token from keyval token join cannot create a cluster, and this node has no data: name another node of that cluster with -join, or use a secret from keyval token new to create one")
	}
	return nil
}

// checkPlain refuses to fall back to plaintext, since a flag or variable may be missing by mistake.
func (c Config) checkPlain() error {
	had, err := datadir.Encrypted(c.Dir)
	if err != nil {
		return err
	}
	for _, what := range had {
		switch now := c.encrypted(); {
		case slices.Contains(now, what):
		case what == encryptedRaft:
			return cmdline.Usagef("the node in %s encrypted Raft's connections when it last ran: give it -raft-ca, -raft-cert and -raft-key again, or -plain to continue without TLS", c.Dir)
		case what == encryptedHTTP:
			return cmdline.Usagef("the node in %s served HTTPS when it last ran: give it -http-cert and -http-key again, or -plain to continue without TLS", c.Dir)
		}
	}
	return nil
}

// The ports that can use certificates provided by the operator.
const (
	encryptedRaft = "raft"
	encryptedHTTP = "http"
)

// encrypted returns the ports that use certificates from files.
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
		return cmdline.Usagef("-haddr=%s listens on every interface and cannot be advertised to other nodes: name this host with -haddr-adv=HOST%s",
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
	return cmdline.Usagef("%s cannot reach this node at its %s address %s: listen on an address of this host with %s=HOST:%s, or advertise one with %s-adv=HOST:%s",
		peer, kind, addr, flag, port, flag, port)
}

// checkExpected rejects a -join list that is too short for -bootstrap-expect. A host name may
// resolve to many nodes, so a list with one always passes.
func (c Config) checkExpected() error {
	if c.BootstrapExpect < 2 {
		return nil
	}
	if len(c.Join) == 0 {
		return cmdline.Usagef("-bootstrap-expect=%d needs the addresses of the other nodes: list them with -join", c.BootstrapExpect)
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
		return cmdline.Usagef("-bootstrap-expect=%d, but -join lists %d besides this node: list all %d", c.BootstrapExpect, others, c.BootstrapExpect-1)
	}
	return nil
}

// Logger returns a logger that writes to w with the configured level and format.
func (c Config) Logger(w io.Writer) *slog.Logger {
	if c.Log != nil {
		return c.Log
	}
	o := &slog.HandlerOptions{Level: c.LogLevel, ReplaceAttr: renameDuration}
	if c.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, o))
	}
	return slog.New(slog.NewTextHandler(w, o))
}

// renameDuration reserves the key "time" for the timestamp. hashicorp/raft also uses it for
// durations, and most JSON parsers keep only the last of two equal keys.
func renameDuration(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey && a.Value.Kind() != slog.KindTime {
		a.Key = "duration"
	}
	return a
}

// defaultSnapshots reports whether the timing of snapshots has the default values.
func (c *Config) defaultSnapshots() bool {
	return c.Raft.SnapshotInterval == defaultInterval && c.Raft.SnapshotThreshold == defaultThreshold && c.Raft.TrailingLogs == defaultTrailing
}

// timing returns c.Raft for package node, which treats 0 as the default.
func (c *Config) timing() node.Timing {
	t := c.Raft
	if t.LogCache == 0 {
		t.LogCache = -1
	}
	if c.defaultSnapshots() && !c.fixedSnapshots {
		t.SnapshotInterval, t.SnapshotThreshold, t.TrailingLogs = 0, 0, 0
	}
	return t
}

// MetricsAddrs returns the listen addresses for metrics.
func (c Config) MetricsAddrs() []string {
	if c.MetricsAddr == "" {
		return nil
	}
	return append([]string{c.MetricsAddr}, c.AlsoMetrics...)
}
