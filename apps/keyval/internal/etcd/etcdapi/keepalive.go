package etcdapi

import (
	"cmp"
	"net/http"
	"time"

	"google.golang.org/grpc/keepalive"
)

// Keepalive configures the pings of HTTP/2. Zero fields take etcd's defaults.
type Keepalive struct {
	// MinTime is how often a client may ping over plain text; the default is 5 seconds. gRPC
	// disconnects one that pings more often. Over TLS there is no limit.
	MinTime time.Duration
	// The server pings a client that was silent for Interval, at least a second and by default 2
	// hours. It disconnects one that does not answer within Timeout, by default 20 seconds.
	Interval, Timeout time.Duration
}

func (k Keepalive) policy() keepalive.EnforcementPolicy {
	return keepalive.EnforcementPolicy{MinTime: cmp.Or(k.MinTime, 5*time.Second)}
}

func (k Keepalive) parameters() keepalive.ServerParameters {
	return keepalive.ServerParameters{Time: max(time.Second, cmp.Or(k.Interval, 2*time.Hour)), Timeout: cmp.Or(k.Timeout, 20*time.Second)}
}

// Configure applies Interval and Timeout, if one is set, to the connections that net/http serves.
func (k Keepalive) Configure(c *http.HTTP2Config) {
	if k.Interval != 0 || k.Timeout != 0 {
		p := k.parameters()
		c.SendPingTimeout, c.PingTimeout = p.Time, p.Timeout
	}
}
