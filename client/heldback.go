package client

import (
	"context"
	"net/http"
	"time"
)

// heldBack is how much longer than a request a ping may take on a stream. By default, HAProxy lets the kernel hold
// each piece of a chunked body for 200 ms, in both directions.
const heldBack = 150 * time.Millisecond

// A pinger is a stream that has just been opened.
type pinger interface {
	FirstPing() time.Duration
	Ping(ctx context.Context) (time.Duration, error)
}

// holdsBack reports whether a proxy in front of e makes s much slower than separate requests. A busy machine may
// delay one ping, so it takes three.
func (c *Client) holdsBack(ctx context.Context, e *endpoint, s pinger) bool {
	took := s.FirstPing()
	for pings := 1; e.local == nil && took >= heldBack; pings++ {
		began := time.Now()
		if resp, err := c.open(ctx, e, &call{method: http.MethodHead, path: "/healthz"}); err == nil { // a refusal takes as long
			_ = resp.Body.Close() // it is empty
		}
		if took < time.Since(began)+heldBack {
			break
		}
		if pings == 3 {
			return true
		}
		took, _ = s.Ping(ctx) // 0 after an error, which the stream's users will meet too
	}
	return false
}
