package ports

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cable"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/connqueue"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/nodecert"
	"github.com/forkbikash/keyval/transport/resolve"
)

// Config is what a node knows before it opens its data directory.
type Config struct {
	Files     Files        // the zero value leaves encryption to the cluster
	Secured   bool         // the node starts with the cluster's CA, and so without Files
	JoinToken pinned.Token // the zero value means none
	Together  bool         // the node starts together with others, to form a cluster
	PeerPort  bool         // nodes call each other through Raft's port, if the transport has tunnels

	RaftAddr, HTTPAddr string   // as advertised
	Hosts              []string // for the node's certificates
	Transport          string   // its name

	Peers     *membership.Client // Open makes it connect as the mode requires
	JoinAddrs []string
	Logger    *slog.Logger
	Cable     *cable.Cable // nil except in tests
}

// Identity is who a node is. Its cluster and incarnation may change until the transport opens.
type Identity struct {
	nodecert.Node
	Stateful, Founding, Joining bool
	Member                      bool // by its marker, even if its log is gone

	Dir       string // the data directory; empty for an in-memory node
	Store     logstore.Store
	Snapshots raft.SnapshotStore
}

// API is what the checks of node certificates need from the HTTP API.
type API struct {
	Starting    http.HandlerFunc // answers a request that the node cannot serve yet
	Credentials *credentials.Checker
	ReadBarrier func(context.Context, node.ReadOptions) (age time.Duration, err error)
	Reconnect   func() // replaces the stream to the leader
}

// member is the node whose ports are secured.
type member struct {
	cfg  Config
	log  *slog.Logger
	id   Identity
	node *node.Node // nil until UseNode

	names resolve.Dialer // connects to the HTTP ports of other nodes
}

// followsCluster reports whether the cluster decides on the node's encryption.
func (m *member) followsCluster() bool { return m.cfg.Files == Files{} }

func (m *member) leads() bool {
	leader, _ := m.node.Leader()
	return leader.ID == m.id.ID
}

// Security encrypts and authenticates the connections of one node.
type Security struct {
	*member
	base     mode // plaintext or files: the mode unless ca is in use
	ca       *clusterCA
	steps    *steps
	peerPort *peerPort
}

func (s *Security) mode() mode {
	if s.ca.inUse() {
		return s.ca
	}
	return s.base
}

// Open loads the certificates that the operator provides. It writes nothing.
func Open(cfg Config) (_ *Security, err error) {
	m := &member{cfg: cfg, log: cfg.Logger, names: resolve.Dialer{Logger: cfg.Logger}}
	ca := &clusterCA{member: m, opened: make(chan struct{})}
	s := &Security{member: m, base: plaintext{}, ca: ca, steps: &steps{clusterCA: ca}}
	s.peerPort = &peerPort{s: s, accepted: connqueue.New(&net.TCPAddr{})}
	cfg.Peers.HTTP, cfg.Peers.PeerPort = membership.NewHTTP(s.dialWithin(0)), s.peerPort
	cfg.Peers.HTTP.Transport = checkedCalls{cfg.Peers.HTTP.Transport}
	if cfg.Secured {
		return s, ca.open()
	}
	if !m.followsCluster() {
		if s.base, err = openFiles(m); err != nil {
			return nil, err
		}
		if cfg.Files.forHTTP() && !cfg.PeerPort {
			cfg.Peers.AuthAdvice = "it requires authentication, and does not accept this node as one of its own: give this node a certificate from the other nodes' CA, with -raft-ca, -raft-cert and -raft-key"
		}
	}
	m.warnOfOpenPorts()
	return s, nil
}

// Load restores the step at which the node stopped. It calls waiting whenever the start waits for a
// certificate.
func (s *Security) Load(id Identity, waiting func(reason string)) error {
	s.id, s.ca.waiting = id, waiting
	if !s.cfg.Secured {
		return s.steps.checkNeverSecured()
	}
	if s.Invited() && !id.Stateful {
		s.cfg.Peers.BeforeTry = s.ca.renewJoinCertificate
	}
	return s.steps.restore()
}

// UsedCA reports whether the node that owns store used the cluster's CA when it last ran, and has no
// certificates of the operator's to take its place.
func (s *Security) UsedCA(store raft.StableStore) bool { return s.followsCluster() && usesCA(store) }

// Invited reports whether an existing cluster issued the node's join token. In that case there is
// no cluster to form, whatever -bootstrap-expect says.
func (s *Security) Invited() bool { return s.ca.invited() }

// ConfigureServer prepares web for the connections of l, and returns the listeners that it must
// serve. Unless unencrypted is nil, its clients need neither TLS nor a certificate. Call it once web is
// otherwise configured.
func (s *Security) ConfigureServer(web *http.Server, l, unencrypted net.Listener) (all []net.Listener) {
	if s.cfg.PeerPort {
		next := web.ConnContext
		web.ConnContext = func(ctx context.Context, c net.Conn) context.Context { return next(withTunnel(ctx, c), c) }
		all = append(all, s.peerPort.accepted)
	}
	if unencrypted != nil {
		web.BaseContext = withUnencrypted
		all = append(all, unencryptedListener{httpapi.Listener(unencrypted)})
	}
	web.Handler = checkCalls(web.Handler)
	if s.cfg.Files.verifiesClients() {
		web.Handler = requireClientCert(web.Handler)
	}
	web.ErrorLog = slog.NewLogLogger(&handshakeLog{Handler: s.log.Handler()}, slog.LevelWarn)
	s.steps.listener = newModeListener(l, s.id.ID, func() port { return s.mode().httpPort() })
	return append(all, s.steps.listener, s.steps.listener.sorted)
}

// AcceptsGreeting reports whether the sender of r may take part in forming a cluster.
func (s *Security) AcceptsGreeting(r *http.Request) bool { return !s.cfg.Secured || s.ca.isNode(r) }

// EnsureCertificate returns once both ports use a certificate for id, if the cluster issues them.
func (s *Security) EnsureCertificate(ctx context.Context, id Identity) error {
	if s.id = id; !s.cfg.Secured {
		return nil
	}
	return s.ca.ensureCertificate(ctx)
}

// UseTransport takes over the encryption of t, which was opened for id.
func (s *Security) UseTransport(t rafttransport.Transport, id Identity) error {
	s.id, s.steps.transport = id, t
	switch step := s.mode().raftPort().step; step {
	case accepted, sent:
		return s.steps.switchTransport(step)
	case required:
		s.steps.logEncrypted()
	}
	return nil
}

// JoinAtStep brings a node that joins in plaintext to the step that its cluster is at.
func (s *Security) JoinAtStep(ctx context.Context) error {
	if !s.id.Joining || !s.followsCluster() || s.cfg.Secured {
		return nil
	}
	return s.steps.join(ctx)
}

// SetJoinAddrs replaces Config.JoinAddrs, for a node that learns of its cluster while it starts. Call it
// before the node joins.
func (s *Security) SetJoinAddrs(addrs []string) { s.cfg.JoinAddrs = addrs }

// ConfigureNode sets what the node's member record says about its encryption, and what it requires
// of other members.
func (s *Security) ConfigureNode(c *node.Config) {
	c.TransportName, c.EncryptionChange = s.transportName(s.mode().raftPort().step), s.steps.progress.Change
	c.SharedHTTPAddrs = s.peerPort.InUse()
}

// UseNode makes certificate checks use the state of n from now on.
func (s *Security) UseNode(n *node.Node, trail *audit.Trail) error {
	if s.ca.inUse() {
		if err := errors.Join(s.ca.folder.Confirm(), s.steps.noteStep(s.ca.step()), n.ReadAhead()); err != nil {
			return err
		}
	}
	s.node, s.ca.trail = n, trail
	close(s.ca.opened)
	return nil
}

// EnableAuth creates the first user of a new or newly secured cluster. No requests may be served
// until it returns.
func (s *Security) EnableAuth(ctx context.Context) error {
	if !s.ca.inUse() {
		return nil
	}
	if err := s.ca.enableAuth(ctx); err != nil || !s.ca.founded {
		return err
	}
	// Until the first step is recorded, clients would be told that encryption is off.
	if now := s.steps.observe(); next(now).verb == recordInitial {
		if err := s.steps.advance(ctx, now); err != nil {
			s.log.Debug("the cluster's encryption is not recorded yet", "error", err) // Run retries
		}
	}
	return nil
}

// MemberDial returns the function with which the service connects to the HTTP address of another member.
func (s *Security) MemberDial() leaderlink.Dial { return s.dialWithin(plainTimeout) }

// ConfigureAPI sets the options that depend on certificates.
func (s *Security) ConfigureAPI(o *httpapi.Options) {
	if s.peerPort.available() {
		o.PeerPort = s.peerPort
	}
	if f, ok := s.base.(*files); ok {
		f.configureAPI(o)
		return
	}
	o.PeerNode = func(r *http.Request) (string, bool) { return s.mode().peerNode(r) }
	o.Encryption = securable{s.steps, s.peerPort}
}

// Protect returns next behind the checks of the current mode.
func (s *Security) Protect(next http.Handler, api API) http.Handler {
	s.ca.api = api
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.mode().serve(w, r, next) })
}

// Run renews certificates and, once started is closed, takes the cluster's steps until ctx is done.
// The work that writes to the data directory ends with asMember, which must end no later than ctx.
func (s *Security) Run(ctx, asMember context.Context, started <-chan struct{}) {
	if s.cfg.Files.verifiesClients() {
		closeWithdrawn(ctx, s.base.https().HTTPS, s.steps.listener)
	}
	if !s.followsCluster() {
		return
	}
	defer s.steps.stopRenewal()
	if s.ca.step() >= sent {
		s.steps.startRenewal()
	}
	select {
	case <-started:
		s.steps.follow(asMember)
	case <-asMember.Done():
	}
}

// AwaitsKey reports whether the node joins a secured cluster in this run, and lacks the CA key.
func (s *Security) AwaitsKey() bool {
	if !s.ca.id.Joining || !s.ca.Required() {
		return false
	}
	own, err := s.ca.folder.Authority()
	return err == nil && own == nil
}

// FetchKey gets the CA key for a voter that has just joined, and tries until ctx is done. Until then,
// the founder's disk may hold the only copy.
func (s *Security) FetchKey(ctx context.Context) {
	var err error
	for s.AwaitsKey() {
		joined := s.ca.hasJoined(s.ca.id.Node) // the leader's response may overtake the promotion
		if err = s.ca.fetchKey(ctx); err == nil && joined {
			return
		}
		pause := 5 * time.Millisecond
		if err != nil {
			pause = followEvery
		}
		if !tick.Wait(ctx, pause) {
			s.log.Debug("the CA key was not fetched yet", "error", err) // Run retries
			return
		}
	}
}

// ReplaceJoinCertificate gives a node that has just joined a member's certificate.
func (s *Security) ReplaceJoinCertificate(ctx context.Context) {
	if !s.ca.inUse() || !s.ca.hasJoinCertificate() {
		return
	}
	if err := s.ca.renew(ctx); err != nil {
		s.log.Debug("the join certificate was not replaced yet", "error", err) // Run retries
	}
}

// Close stops reloading certificates, and removes those of an in-memory node. Run must have returned.
func (s *Security) Close() error {
	s.names.Close()
	return errors.Join(s.peerPort.accepted.Close(), s.base.Close(), s.ca.Close())
}
