package secure

import (
	"crypto/x509"
	"sync"
	"time"

	"github.com/forkbikash/keyval/transport"
)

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
