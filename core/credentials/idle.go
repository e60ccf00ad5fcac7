package credentials

import (
	"time"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// EtcdLogin is the name of the logins that etcd's API creates.
//
// With [Config.EtcdTokenTTL], they expire without use. A node knows the uses that it has seen, and
// those that any node has recorded in the rules. So a token in use stays valid at other nodes and after
// a restart, and neither revives one that has expired.
const EtcdLogin = "etcd client"

// unseenUse is how long callers may cache a checked token, so that the checker misses its uses.
const unseenUse = time.Second

func (c *Checker) expiresIdle(t *pb.Token) bool {
	return c.EtcdTokenTTL > 0 && t.GetKind() == pb.Token_KIND_LOGIN && t.GetName() == EtcdLogin
}

// expired reports whether t has reached its expiry, or has been unused for too long.
func (c *Checker) expired(t *pb.Token, now time.Time) bool {
	if access.Expired(t, now) {
		return true
	}
	if !c.expiresIdle(t) {
		return false
	}
	c.mu.Lock()
	seen := c.seen[string(t.GetSecretHash())]
	c.mu.Unlock()
	return min(now.Sub(seen), now.Sub(recordedUse(t))) >= c.EtcdTokenTTL+unseenUse
}

// recordedUse returns the last use of t that all nodes know.
func recordedUse(t *pb.Token) time.Time {
	return time.UnixMilli(max(t.GetCreatedMs(), t.GetUsedMs())) //nolint:forbidigo // nodes share only the wall clock
}

func (c *Checker) see(secretHash []byte, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.seen[string(secretHash)]; !known {
		evictIfFull(c.seen)
	}
	c.seen[string(secretHash)] = now
}

// Issued counts it as a use that a client has received a token for its password. The token may look
// idle: the leader may have another clock, or no [Config.EtcdTokenTTL] and so share an old token.
func (c *Checker) Issued(text string) {
	if _, secret, ok := ParseToken(text); ok && c.EtcdTokenTTL > 0 {
		c.see(hashSecret(secret), c.Now())
		_, _ = c.find(c.Rules(), text) // only to record the use
	}
}

// MayShare reports whether a client that logs in may get t, which another client of its user has. If t
// expires without use, each would keep it valid for the other. They then share it only if a new login
// would evict a valid one, and if all nodes will accept t for some time.
func (c *Checker) MayShare(t *pb.Token) bool {
	if !c.expiresIdle(t) {
		return true
	}
	now := c.Now()
	evicted := c.Rules().EvictedByLogin(t.GetUser())
	return evicted != nil && !c.expired(evicted, now) && now.Sub(recordedUse(t)) < c.EtcdTokenTTL/2
}
