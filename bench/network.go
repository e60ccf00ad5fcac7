package bench

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/slowlink"
)

// A network places the followers at their distances from the leader. Followers do not talk to each
// other while the leader stays.
type network struct {
	name, description string

	// roundTrips are ascending, and a cluster of n nodes has the first n-1. With the zero value, the
	// nodes are connected directly.
	roundTrips [4]time.Duration
}

const ms = time.Millisecond

var (
	local   = network{name: "local"}
	zones   = network{"zones", "the round trip to each follower is 2 ms", [...]time.Duration{2 * ms, 2 * ms, 2 * ms, 2 * ms}}
	regions = network{"regions", "the round trips to the followers are 20 and 40 ms, and with five nodes also 70 and 140 ms", [...]time.Duration{20 * ms, 40 * ms, 70 * ms, 140 * ms}}
)

func (n network) delayed() bool { return n.roundTrips[0] > 0 }

// toQuorum returns the round trip to the farthest follower that a majority of nodes needs.
func (n network) toQuorum(nodes int) time.Duration { return n.roundTrips[nodes/2-1] }

// errNoDelay reports a transport whose traffic does not pass through the links. Its results would
// not be those of the network.
var errNoDelay = errors.New("only a transport that listens on TCP at Config.Bind and dials Config.Advertise can be delayed")

// openTransport opens a node's transport. On a network with distances, a follower is reached
// through a link.
func (c *cluster) openTransport(t rafttransport.Config, follower bool) (rafttransport.Transport, error) {
	linked := follower && c.network.delayed()
	if linked {
		link, err := slowlink.Listen(t.Bind, slowlink.Config{})
		if err != nil {
			return nil, err
		}
		c.links, c.closers = append(c.links, link), append(c.closers, link.Close)
		t.Advertise = link.Addr()
	}
	trans, err := c.plugs.Transports[c.transport](t)
	if err != nil {
		if trans = nil; !follower {
			trans = c.openWithTLS(t)
		}
		if trans == nil {
			trans = c.openAtPath(t)
		}
		if trans == nil {
			return nil, err
		}
	}
	c.closers = append(c.closers, trans.Close)
	if linked {
		conn, err := net.Dial("tcp", t.Bind)
		if err != nil {
			return nil, errNoDelay
		}
		_ = conn.Close()
	}
	return trans, nil
}

// openWithTLS returns the transport if it opens with certificates, and nil otherwise. The nodes
// that follow then get them at once.
func (c *cluster) openWithTLS(t rafttransport.Config) rafttransport.Transport {
	var err error
	if t.TLS, err = c.certificates(); err != nil {
		return nil
	}
	trans, err := c.plugs.Transports[c.transport](t)
	if err != nil {
		return nil
	}
	c.certs = t.TLS
	return trans
}

// openAtPath returns the transport if its addresses are paths of Unix sockets, and nil otherwise.
func (c *cluster) openAtPath(t rafttransport.Config) rafttransport.Transport {
	dir, err := os.MkdirTemp("", "bench") // c.dir may be too long for a socket
	if err != nil {
		return nil
	}
	c.closers = append(c.closers, func() error { return os.RemoveAll(dir) })
	t.Bind, t.Advertise = filepath.Join(dir, "raft"), ""
	trans, err := c.plugs.Transports[c.transport](t)
	if err != nil {
		return nil
	}
	return trans
}

// applyDistances turns on the delays, which a cluster forms faster without.
func (c *cluster) applyDistances() error {
	for i, link := range c.links {
		if link.Stats().Bytes == 0 {
			return errNoDelay
		}
		link.Set(slowlink.Config{Delay: c.network.roundTrips[i] / 2})
	}
	return nil
}

// delivered returns the totals of all links.
func (c *cluster) delivered() (all slowlink.Stats) {
	for _, link := range c.links {
		s := link.Stats()
		all.Writes, all.Late = all.Writes+s.Writes, all.Late+s.Late
	}
	return all
}
