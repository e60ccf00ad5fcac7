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
	// Request is a certificate request (PKCS #10) in PEM, with the name of the node, which has no
	// cluster yet, and the hosts at which it is reached.
	Request string `json:"request"`
}

// An Answer is what a node gets for it.
type Answer struct {
	ClusterID   string `json:"cluster_id"`
	Certificate string `json:"certificate"` // in PEM, with that of its authority behind it
	Authorities string `json:"authorities"` // in PEM: all that the cluster's nodes trust
}

// maxHosts bounds the names and addresses in a certificate.
const maxHosts = 100

// Request asks for a certificate for this node, at the hosts that it has.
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

// parse reads what a node asks for, and who it says that it is.
func (r Request) parse() (*x509.CertificateRequest, nodecert.Node, error) {
	block, _ := pem.Decode([]byte(r.Request))
	if block == nil || block.Type != blockRequest {
		return nil, nodecert.Node{}, errors.New("request is no certificate request in PEM")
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

// Issue makes this node's certificate where the authority's key is.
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

// Accept keeps what the cluster answered to a request.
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
	// NeedsNone is for one that will do.
	NeedsNone Need = iota
	// NeedsSoon is for one that works, and is about to end, or lacks a host.
	NeedsSoon
	// NeedsNow is for one with which the node cannot work.
	NeedsNow
)

// Need says whether the node has the certificate that it is to have.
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
		cert.CheckSignatureFrom(authorities[0]) != nil: // which takes over from the others
		return NeedsSoon, nil
	}
	for _, host := range hosts {
		if cert.VerifyHostname(host) != nil {
			return NeedsSoon, nil
		}
	}
	return NeedsNone, nil
}

// Client asks other nodes as [Folder.TLS] says, whatever the URL begins with.
func (f Folder) Client() (*http.Client, error) {
	conf, err := f.TLS()
	if err != nil {
		return nil, err
	}
	return &http.Client{Transport: &http.Transport{DialContext: (&tls.Dialer{Config: conf}).DialContext}}, nil
}

// TLS returns the settings for asking other nodes for a certificate with the one that this node
// has, even if it has ended. They must be of the same authority; where they are does not matter.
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
		InsecureSkipVerify:   true, //nolint:gosec // VerifyConnection does it, without the host
		VerifyConnection: func(state tls.ConnectionState) error {
			_, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots})
			return err
		},
	}, nil
}
