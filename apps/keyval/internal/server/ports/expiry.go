package ports

import (
	"crypto/tls"
	"net"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
)

// clockCheckInterval bounds how long a connection outlives its certificate if the clock jumps ahead.
const clockCheckInterval = time.Minute

// closingAtExpiry returns conf for a modeListener that closes each connection when its client's
// certificate expires. A client that has a new certificate then connects with that.
func closingAtExpiry(conf *tls.Config) *tls.Config {
	current := conf.GetConfigForClient
	conf = conf.Clone()
	conf.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		now, err := current(hello)
		if err != nil || hello == nil {
			return now, err
		}
		c, tracked := hello.Conn.(*sniffConn)
		if !tracked {
			return now, nil
		}
		now = now.Clone()
		now.VerifyConnection = func(state tls.ConnectionState) error {
			if end := certs.Expiry(&state); !end.IsZero() {
				c.expiry.closeAt(c.Conn, end)
			}
			return nil
		}
		return now, nil
	}
	return conf
}

// An expiryTimer closes a connection at a time of the wall clock. The zero value is ready to use.
type expiryTimer struct {
	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
}

func (e *expiryTimer) closeAt(c net.Conn, end time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch left := time.Until(end); {
	case e.stopped:
	case left <= 0:
		_ = c.Close() // the server notices when it reads or writes
	default:
		e.timer = time.AfterFunc(min(left, clockCheckInterval), func() { e.closeAt(c, end) })
	}
}

func (e *expiryTimer) stop() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stopped = true; e.timer != nil {
		e.timer.Stop()
	}
}
