package authority

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/forkbikash/keyval/transport/nodecert"
)

// A Request is the body of POST /certificate.
type Request struct {
	// Request is a PKCS #10 certificate request in PEM. It names the node, without a cluster yet,
	// and its hosts.
	Request string `json:"request"`
}

// An Answer is the response to a [Request].
type Answer struct {
	ClusterID   string `json:"cluster_id"`
	Certificate string `json:"certificate"` // in PEM, followed by its CA's
	Authorities string `json:"authorities"` // in PEM: all CAs that the cluster's nodes trust
}

// maxHosts bounds the names and addresses in a certificate.
const maxHosts = 100

// Request creates a certificate request for this node and its hosts.
func (f Folder) Request(node nodecert.Node, hosts []string) (Request, error) {
	r, err := f.request(node, hosts)
	if err != nil {
		return Request{}, err
	}
	return Request{string(encodePEM(blockRequest, r.Raw))}, nil
}

func (f Folder) request(node nodecert.Node, hosts []string) (*x509.CertificateRequest, error) {
	key, err := f.nodeKey()
	if err != nil {
		return nil, err
	}
	return requestFor(key, node, hosts)
}

func requestFor(key *ecdsa.PrivateKey, node nodecert.Node, hosts []string) (*x509.CertificateRequest, error) {
	template := &x509.CertificateRequest{URIs: []*url.URL{node.URI()}}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, template, key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificateRequest(der)
}

// parse returns the certificate request and the identity that it claims.
func (r Request) parse() (*x509.CertificateRequest, nodecert.Node, error) {
	block, _ := pem.Decode([]byte(r.Request))
	if block == nil || block.Type != blockRequest {
		return nil, nodecert.Node{}, errors.New("request is not a certificate request in PEM")
	}
	asked, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return nil, nodecert.Node{}, err
	}
	node, named, err := nodecert.In(asked.URIs)
	switch {
	case err != nil:
		return nil, node, err
	case !named:
		return nil, node, errors.New("the certificate request names no node")
	case len(asked.DNSNames)+len(asked.IPAddresses) > maxHosts:
		return nil, node, fmt.Errorf("the certificate request has more than %d hosts", maxHosts)
	}
	return asked, node, nil
}

// Issue signs this node's own certificate with a.
func (f Folder) Issue(a *Authority, node nodecert.Node, hosts []string) error {
	return f.IssueFor(a, node, Origin{}, hosts)
}

// IssueFor is [Folder.Issue] for a node that may not be a member yet.
func (f Folder) IssueFor(a *Authority, node nodecert.Node, origin Origin, hosts []string) error {
	asked, err := f.request(node, hosts)
	if err != nil {
		return err
	}
	chain, err := a.sign(asked, node, origin)
	if err != nil {
		return err
	}
	return f.write(nodeCert, chain)
}

// Accept stores the certificate and the CAs from the cluster's answer.
func (f Folder) Accept(answer Answer) error {
	chain, err := certificates([]byte(answer.Certificate))
	if err != nil {
		return fmt.Errorf("the certificate in the answer: %w", err)
	}
	key, err := f.nodeKey()
	if err != nil {
		return err
	}
	if !key.PublicKey.Equal(chain[0].PublicKey) {
		return errors.New("the certificate in the answer is for another key")
	}
	if _, err := certificates([]byte(answer.Authorities)); err != nil {
		return fmt.Errorf("the authorities in the answer: %w", err)
	}
	if err := f.write(nodeCert, []byte(answer.Certificate)); err != nil {
		return err
	}
	return f.write(caCert, []byte(answer.Authorities))
}

// Need is how urgently a node needs another certificate.
type Need int

const (
	// NeedsNone means that the certificate is fine.
	NeedsNone Need = iota
	// NeedsSoon means that the certificate works, but is about to expire or lacks a host.
	NeedsSoon
	// NeedsNow means that the node has no usable certificate.
	NeedsNow
)

// Need returns how urgently the node needs a new certificate.
func (f Folder) Need(node nodecert.Node, hosts []string) (Need, error) {
	cert, err := f.Certificate()
	if err != nil || cert == nil {
		return NeedsNow, err
	}
	authorities, err := f.authorities()
	if errors.Is(err, fs.ErrNotExist) {
		return NeedsNow, nil
	}
	if err != nil {
		return NeedsNow, err
	}
	now := time.Now()
	has, _, err := nodecert.Of(cert)
	known := slices.ContainsFunc(authorities, func(a *x509.Certificate) bool { return cert.CheckSignatureFrom(a) == nil })
	switch {
	case err != nil || !known || now.After(cert.NotAfter) || now.Before(cert.NotBefore) || has.ID != node.ID || has.Incarnation != node.Incarnation,
		node.Cluster != "" && has.Cluster != "" && has.Cluster != node.Cluster:
		return NeedsNow, nil
	case cert.NotAfter.Sub(now) < OriginOf(cert).validity()/3, node.Cluster != "" && has.Cluster == "",
		cert.CheckSignatureFrom(authorities[0]) != nil: // the first CA supersedes the others
		return NeedsSoon, nil
	}
	for _, host := range hosts {
		if cert.VerifyHostname(host) != nil {
			return NeedsSoon, nil
		}
	}
	return NeedsNone, nil
}

// Client returns an HTTP client that dials with [Folder.TLS], regardless of the URL's scheme.
func (f Folder) Client() (*http.Client, error) {
	conf, err := f.TLS()
	if err != nil {
		return nil, err
	}
	return &http.Client{Transport: &http.Transport{DialContext: (&tls.Dialer{Config: conf}).DialContext}}, nil
}

// TLS returns the configuration for requesting a certificate from other nodes. It presents this
// node's certificate even if that has expired, and verifies the peer's CA but not its host name.
func (f Folder) TLS() (*tls.Config, error) {
	pair, err := tls.LoadX509KeyPair(f.Cert(), f.Key())
	if err != nil {
		return nil, err
	}
	authorities, err := f.authorities()
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	for _, a := range authorities {
		roots.AddCert(a)
	}
	return &tls.Config{
		MinVersion:           tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil },
		InsecureSkipVerify:   true, // VerifyConnection does it, without the host
		VerifyConnection: func(state tls.ConnectionState) error {
			_, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots})
			return err
		},
	}, nil
}
