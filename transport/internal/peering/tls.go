package peering

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/forkbikash/keyval/rafttransport"
)

// TLSConfig returns a copy of c for both ends of Raft connections, restricted to TLS 1.3. c
// still decides whether peers must present certificates and which CAs are trusted. If c
// is nil, it returns nil.
func TLSConfig(c *tls.Config) (*tls.Config, error) {
	if c == nil {
		return nil, nil
	}
	if len(c.Certificates) == 0 && c.GetCertificate == nil && c.GetConfigForClient == nil {
		return nil, errors.New("TLS is enabled, but there is no certificate to present to peers")
	}
	if c.MaxVersion != 0 && c.MaxVersion < tls.VersionTLS13 {
		return nil, errors.New("the maximum TLS version is below 1.3, which peers require")
	}
	c = c.Clone()
	c.MinVersion = tls.VersionTLS13
	return c, nil
}

// TLSForPeer returns the configuration for dialing address. The peer's certificate must name
// that host unless c sets ServerName. The result reflects the current state of c, so call
// it for each connection.
func TLSForPeer(c *tls.Config, address string) *tls.Config {
	name := c.ServerName
	if name == "" {
		var err error
		if name, _, err = net.SplitHostPort(address); err != nil {
			name = address
		}
	}
	if c.GetConfigForClient != nil {
		now, err := c.GetConfigForClient(&tls.ClientHelloInfo{SupportedVersions: []uint16{tls.VersionTLS13}})
		if err == nil && now != nil && now.RootCAs != nil { // otherwise it is only for accepting
			c = now
		}
	}
	c = c.Clone()
	c.ServerName = name
	return c
}

// CheckTLSVersion rejects a connection that negotiated less than TLS 1.3, which is possible
// if GetConfigForClient supplied its own settings.
func CheckTLSVersion(s tls.ConnectionState) error {
	if s.Version < tls.VersionTLS13 {
		return fmt.Errorf("negotiated %s, but this node requires TLS 1.3", tls.VersionName(s.Version))
	}
	return nil
}

// recheckEvery bounds how long a connection outlives the certificate of its peer.
const recheckEvery = 250 * time.Millisecond

// A Recheck checks the certificate of an open connection periodically. The zero value is ready to use.
type Recheck struct {
	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
}

// Start checks leaf until Stop is called or peers refuses it, and then calls end with the error. It does
// nothing if peers or leaf is nil.
func (r *Recheck) Start(peers rafttransport.PeerChecker, leaf *x509.Certificate, end func(error)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if peers == nil || leaf == nil || r.stopped {
		return
	}
	now := time.Now() // the checks of all connections share one wakeup
	r.timer = time.AfterFunc(recheckEvery-now.Sub(now.Truncate(recheckEvery)), func() {
		if err := peers.CheckPeer(leaf); err != nil {
			end(err)
			return
		}
		r.Start(peers, leaf, end)
	})
}

// Stop ends the checks. It may be called before Start.
func (r *Recheck) Stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopped = true
	if r.timer != nil {
		r.timer.Stop()
	}
}
