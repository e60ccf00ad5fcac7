package ports

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/connqueue"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/rafttransport"
)

// peerPort carries the HTTP requests between nodes in tunnels through Raft's port. A request counts as
// a node's because it came through a tunnel: a peer that Raft's port admits could also rewrite the log.
//
// It implements [httpapi.PeerPort] and [rafttransport.TunnelServer].
type peerPort struct {
	s         *Security
	transport atomic.Pointer[rafttransport.Tunneler] // the one that was opened last; nil if it has no tunnels
	accepted  *connqueue.Listener
}

// A tunnel is a connection that a node has opened through Raft's port.
type tunnel struct {
	net.Conn
	node string
	leaf *x509.Certificate // nil without TLS
}

// tunnelKey is the context key for the tunnel that carries a request.
type tunnelKey struct{}

// withTunnel is a ConnContext hook that marks the requests on tunnels.
func withTunnel(ctx context.Context, c net.Conn) context.Context {
	if t, is := c.(*tunnel); is {
		return context.WithValue(ctx, tunnelKey{}, t)
	}
	return ctx
}

// tunnelOf returns the tunnel that carries r, or nil.
func tunnelOf(r *http.Request) *tunnel {
	t, _ := r.Context().Value(tunnelKey{}).(*tunnel)
	return t
}

// UseTunnels makes the node call its peers through t, if [Config.PeerPort] is set and t has tunnels.
// Call it for each transport that the node opens.
func (s *Security) UseTunnels(t rafttransport.Transport) {
	if tunneler, ok := t.(rafttransport.Tunneler); ok && s.cfg.PeerPort {
		s.peerPort.transport.Store(&tunneler)
	}
}

// available reports whether the node has tunnels.
func (p *peerPort) available() bool { return p.transport.Load() != nil }

// InUse reports false with the cluster's CA, whose certificates must be renewed and checked in ways that
// Raft's port does not allow.
func (p *peerPort) InUse() bool { return p.available() && !p.s.ca.inUse() }

// admits reports whether tunnels are served. Peers may open them until all have reached the step sent.
func (p *peerPort) admits() bool { return p.available() && !p.s.ca.Required() }

// Dial connects to the HTTP port of a node that serves no tunnels.
func (p *peerPort) Dial(ctx context.Context, raftAddr string) (net.Conn, error) {
	conn, httpAddr, err := p.open(ctx, raftAddr)
	if conn != nil || err != nil {
		return conn, err
	}
	if err := address.CheckReachable(httpAddr); err != nil {
		return nil, fmt.Errorf("the node at %s advertises the HTTP address %q: %w", raftAddr, httpAddr, err)
	}
	if conn, err = p.s.dialWithin(plainTimeout)(ctx, "tcp", httpAddr); err != nil {
		return nil, fmt.Errorf("it serves other nodes only at its HTTP address %s: %v", httpAddr, address.PlainError(err))
	}
	return conn, nil
}

func (p *peerPort) open(ctx context.Context, raftAddr string) (conn net.Conn, httpAddr string, err error) {
	conn, httpAddr, err = (*p.transport.Load()).Tunnel(ctx, raft.ServerAddress(raftAddr))
	if errors.Is(err, raft.ErrTransportShutdown) {
		err = errors.New("this node is not listening for peers")
	}
	return conn, httpAddr, err
}

// ServeTunnel passes a tunnel to the HTTP server. There may never be one, so it does not wait: the
// transport could not be closed meanwhile. [Security.Close] closes the tunnels that are left.
func (p *peerPort) ServeTunnel(c net.Conn, node string, leaf *x509.Certificate) {
	go p.accepted.Add(&tunnel{c, node, leaf})
}

// Node applies the same checks to a peer's certificate as the HTTP port does, since a tunnel can
// outlast it.
func (p *peerPort) Node(r *http.Request) (id string, ok bool) {
	t := tunnelOf(r)
	if t == nil || !p.admits() {
		return "", false
	}
	source := p.s.raftSource()
	if source == nil {
		return t.node, true
	}
	if t.leaf == nil || source.CheckPeer(t.leaf) != nil {
		return "", false
	}
	_, ok = p.s.holderOf(t.leaf)
	return t.node, ok
}

// ClientTLS reports whether the operator has given the HTTP port a certificate.
func (p *peerPort) ClientTLS() bool { return p.s.cfg.Files.forHTTP() }

// checkTimeout is how long a member has to show that it serves tunnels.
const checkTimeout = 2 * time.Second

// CheckMembers asks each other member for a tunnel. One that does not answer passes.
func (p *peerPort) CheckMembers() error {
	if e := p.s.node.State().Encryption(); e.Step != plain || e.Goal != plain {
		return errors.New("the cluster is changing its encryption: wait until keyval secure has finished")
	}
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	members := p.s.node.Cluster().Members
	errs := make([]error, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		if m.ID != p.s.id.ID {
			asking.Go(func() { errs[i] = p.checkMember(ctx, m.Peer) })
		}
	}
	asking.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *peerPort) checkMember(ctx context.Context, m node.Peer) error {
	conn, _, err := p.open(ctx, m.RaftAddr)
	if conn != nil {
		_ = conn.Close() // nothing was sent
		return nil
	}
	if err == nil {
		return fmt.Errorf("%s was not started with etcd's flags, and could not forward the requests of users: restart it with them, or run keyval secure", m.ID)
	}
	return nil
}

// grantsRoot reports whether a client may be able to open a tunnel, and so act as any user: Raft's port
// is not authenticated, or its CA also issues the certificates of clients.
func (p *peerPort) grantsRoot(authenticated bool) bool {
	if !p.admits() || !p.s.node.Access().Enforced() {
		return false
	}
	return !authenticated || p.s.cfg.Files.verifiesClients() && !p.s.base.https().IdentifiesNodes()
}

// securable is the encryption of a node that has tunnels.
type securable struct {
	*steps
	port *peerPort
}

// Changeable also refuses to begin if the members could not take the steps, for which they call each
// other at their HTTP ports, at first without certificates.
func (s securable) Changeable() error {
	if err := s.steps.Changeable(); err != nil {
		return err
	}
	if e := s.node.State().Encryption(); !s.port.InUse() || e.Step != plain || e.Goal != plain {
		return nil
	}
	if s.node.Access().Enforced() {
		return errors.New("authentication is enabled without certificates: disable it with etcdctl auth disable; securing the cluster enables it again")
	}
	owners := map[string]string{}
	for _, m := range s.node.Cluster().Members {
		if other, shared := owners[m.HTTPAddr]; shared && m.HTTPAddr != "" {
			return fmt.Errorf("%s and %s both advertise %s, but the nodes of a secured cluster call each other there: put each member's own URL first in --advertise-client-urls", other, m.ID, m.HTTPAddr)
		}
		owners[m.HTTPAddr] = m.ID
	}
	return nil
}
