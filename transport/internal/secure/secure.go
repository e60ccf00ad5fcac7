// Package secure makes the TLS settings that a transport is opened with fit for its
// connections.
package secure

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/forkbikash/keyval/transport"
)

// Config is c made fit for both ends of Raft's connections: TLS 1.3 only. Whether
// peers must show certificates, and whose, is c's to say. Nil stays nil.
func Config(c *tls.Config) (*tls.Config, error) {
	if c == nil {
		return nil, nil
	}
	if len(c.Certificates) == 0 && c.GetCertificate == nil && c.GetConfigForClient == nil {
		return nil, errors.New("TLS is asked for, but without a certificate to show to peers")
	}
	if c.MaxVersion != 0 && c.MaxVersion < tls.VersionTLS13 {
		return nil, errors.New("TLS is limited to less than version 1.3, which peers require")
	}
	c = c.Clone()
	c.MinVersion = tls.VersionTLS13
	return c, nil
}

// ForPeer is c for dialing address, whose host the peer's certificate must name
// unless c says otherwise. It is as new as c has it, so call it for each connection.
func ForPeer(c *tls.Config, address string) *tls.Config {
	name := c.ServerName
	if name == "" {
		var err error
		if name, _, err = net.SplitHostPort(address); err != nil {
			name = address
		}
	}
	if c.GetConfigForClient != nil {
		now, err := c.GetConfigForClient(&tls.ClientHelloInfo{SupportedVersions: []uint16{tls.VersionTLS13}})
		if err == nil && now != nil && now.RootCAs != nil { // else it is for accepting alone
			c = now
		}
	}
	c = c.Clone()
	c.ServerName = name
	return c
}

// CheckVersion refuses what an accepted connection settled on if it is less than
// TLS 1.3: GetConfigForClient may have brought settings of its own.
func CheckVersion(s tls.ConnectionState) error {
	if s.Version < tls.VersionTLS13 {
		return fmt.Errorf("settled on %s, this node requires TLS 1.3", tls.VersionName(s.Version))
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
func (r *Recheck) Start(peers transport.PeerChecker, leaf *x509.Certificate, end func(error)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if peers == nil || leaf == nil || r.stopped {
		return
	}
	r.timer = time.AfterFunc(recheckEvery, func() {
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
