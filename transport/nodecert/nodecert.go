// Package nodecert encodes a node's identity in a certificate, so that transports and the
// HTTP API can verify a peer's claimed identity. A certificate without such a name is
// valid for any node of its authority.
package nodecert

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strconv"
)

// A Node is the identity that a certificate was issued to.
type Node struct {
	Cluster     string // empty if the certificate predates the cluster
	ID          string
	Incarnation uint64 // of its data directory
}

const (
	scheme = "keyval"
	kind   = "node"
)

// URI returns the subject alternative name for n:
// keyval:node?cluster=CLUSTER&id=ID&incarnation=HEX. It uses a query because the cluster
// and id may contain any text, which a URI's host and path may not.
func (n Node) URI() *url.URL {
	values := url.Values{"cluster": {n.Cluster}, "id": {n.ID}, "incarnation": {strconv.FormatUint(n.Incarnation, 16)}}
	return &url.URL{Scheme: scheme, Opaque: kind, RawQuery: values.Encode()}
}

// Of returns the node that cert names. If cert was not issued to a specific node, named
// is false and err is nil.
func Of(cert *x509.Certificate) (n Node, named bool, err error) { return In(cert.URIs) }

// In is [Of] for the URIs of a certificate, or of a certificate request.
func In(uris []*url.URL) (n Node, named bool, err error) {
	for _, uri := range uris {
		if uri.Scheme != scheme {
			continue
		}
		if named {
			return Node{}, false, errors.New("its certificate names several nodes")
		}
		values, err := url.ParseQuery(uri.RawQuery)
		if err == nil {
			n.Incarnation, err = strconv.ParseUint(values.Get("incarnation"), 16, 64)
		}
		if n.Cluster, n.ID = values.Get("cluster"), values.Get("id"); err != nil || uri.Opaque != kind || n.ID == "" {
			return Node{}, false, fmt.Errorf("its certificate names a node in a format unknown to this release: %s", uri)
		}
		named = true
	}
	return n, named, nil
}
