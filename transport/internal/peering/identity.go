package peering

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// Node is the identity a node claims when it connects. Empty fields are not known yet and
// are not compared.
type Node struct{ Cluster, ID string }

// MaxIDLen bounds an id, in bytes. It comfortably fits a host name and port, which is a
// node's default id.
const MaxIDLen = 512

// CheckID returns an error if id is not a valid id. what names the id in the error.
func CheckID(what, id string) error {
	switch {
	case len(id) > MaxIDLen:
		return fmt.Errorf("the %s id has %d bytes, the limit is %d", what, len(id), MaxIDLen)
	case !utf8.ValidString(id) || strings.ContainsFunc(id, unicode.IsControl):
		return fmt.Errorf("the %s id %q is not printable text", what, id)
	}
	return nil
}

// SameCluster reports whether the two nodes can belong to the same cluster. A node
// without a cluster id has not joined one yet.
func (n Node) SameCluster(peer Node) bool { return agree(n.Cluster, peer.Cluster) }

// Receive returns an error if n must refuse caller, which wants the node want, or any
// node if want is empty. The errors of Receive and Reach complete a sentence that begins
// with the peer's address.
func (n Node) Receive(caller Node, want string) error {
	switch {
	case !n.SameCluster(caller):
		return n.otherCluster(caller)
	case n.ID != "" && n.ID == caller.ID:
		return fmt.Errorf("claims to be node %s, which is this node's id", n.ID)
	case !agree(want, n.ID):
		return fmt.Errorf("wants node %s, but this is node %s", want, n.ID)
	}
	return nil
}

// ClaimedBy reports whether caller belongs to another cluster, but asks for n by its id and would otherwise
// be accepted. A node whose id is its address is claimed under any id, since it may have lost its own with
// its data. cert may be nil.
func (n Node) ClaimedBy(caller Node, want string, cert *x509.Certificate) bool {
	_, _, err := net.SplitHostPort(n.ID)
	wanted := want == n.ID || want != "" && err == nil
	return !n.SameCluster(caller) && wanted && caller.ID != n.ID && caller.Proven(cert) == nil
}

// Reach returns an error if peer is not the node want that n meant to dial.
func (n Node) Reach(peer Node, want string) error {
	if !n.SameCluster(peer) {
		return n.otherCluster(peer)
	}
	itself := n.ID != "" && n.ID == peer.ID
	if !itself && agree(want, peer.ID) {
		return nil
	}
	is := "is node " + peer.ID
	if !agree(want, peer.ID) {
		is += ", not " + want
	}
	if itself {
		is += ": the address leads to this node itself, or to one with the same id"
	}
	return errors.New(is)
}

func (n Node) otherCluster(peer Node) error {
	return fmt.Errorf("belongs to cluster %s, this node to %s", peer.Cluster, n.Cluster)
}

func agree(a, b string) bool { return a == "" || b == "" || a == b }

// Proven returns an error if n's certificate contradicts its claimed identity. If there
// is no certificate, or it names no specific node, the claim is accepted.
func (n Node) Proven(cert *x509.Certificate) error {
	if cert == nil {
		return nil
	}
	proven, named, err := nodecert.Of(cert)
	switch {
	case err != nil:
		return err
	case !named:
		return nil
	case n.ID != proven.ID:
		return fmt.Errorf("claims to be node %s, but its certificate is for node %s", n.ID, proven.ID)
	case !agree(n.Cluster, proven.Cluster):
		return fmt.Errorf("claims to belong to cluster %s, but its certificate is for cluster %s", n.Cluster, proven.Cluster)
	}
	return nil
}

// Contact returns the text with which a node tells one of another cluster where it can be asked about its
// members. It is empty if the addresses do not fit.
func Contact(raftAddr, httpAddr string) string {
	if text := raftAddr + " " + httpAddr; CheckID("contact", text) == nil {
		return text
	}
	return ""
}

// ReportClaim tells o that caller claims this node. keyval's own observer also gets the id that the caller
// wants, and the addresses in its [Contact], which an older release does not send.
func ReportClaim(o rafttransport.ClaimObserver, caller Node, want, contact string) {
	own, ok := o.(interface {
		ClaimedFrom(cluster, peer, want, raftAddr, httpAddr string)
	})
	if !ok {
		o.Claimed(caller.Cluster, caller.ID)
		return
	}
	raftAddr, httpAddr, _ := strings.Cut(contact, " ")
	own.ClaimedFrom(caller.Cluster, caller.ID, want, raftAddr, httpAddr)
}
