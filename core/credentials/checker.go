package credentials

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"hash/maphash"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

var (
	// ErrInvalid means that the user does not exist, or that the password or token is wrong. It
	// deliberately does not say which.
	ErrInvalid = errors.New("the name, the password or the token is wrong")

	// ErrExpired means that a token is correct but has expired.
	ErrExpired = errors.New("the token has expired: log in again, or create a new one")

	// ErrJoinOnly means that a join token was used for something other than joining.
	ErrJoinOnly = errors.New("this is a join token: it can only be used to add nodes to the cluster")
)

// ThrottledError reports that a password was not checked, because too many wrong ones came for its
// name or from its address.
type ThrottledError struct{ After time.Duration }

func (e *ThrottledError) Error() string {
	return fmt.Sprintf("too many wrong passwords for this user name or from this address: try again in %s, or use a token", e.After.Round(time.Second))
}

// Config is what a [Checker] needs.
type Config struct {
	// Rules returns the current rules.
	Rules func() *access.Rules
	// Used is called when a token is used, at most once an hour per token, or four times in its
	// EtcdTokenTTL. It may be nil.
	Used func(token uint64, at time.Time)
	// Now is the clock by which tokens expire; nil is [time.Now].
	Now func() time.Time
	// EtcdTokenTTL is how long a login named [EtcdLogin] lasts without use. 0 means no limit.
	EtcdTokenTTL time.Duration
}

// Checker authenticates passwords and tokens. It is safe for concurrent use.
type Checker struct {
	Config
	key      []byte // MAC key for cached passwords, so that none is kept in memory
	seed     maphash.Seed
	matches  func(hash, password string) bool
	decoys   decoys
	checking singleflight.Group

	pairs, addresses, names *limiter
	hashing                 queue

	mu      sync.Mutex
	correct map[[sha256.Size]byte]struct{} // by the id of the attempt
	wrong   map[[sha256.Size]byte]uint64   // the same, with the Changes of the rules at that time
	used    map[string]time.Time           // when Used was last called, by the hash of the secret: a restore reassigns ids
	seen    map[string]time.Time           // likewise, when a token that expires without use was last used here
}

// maxChecked bounds each cache of passwords and of token uses.
const maxChecked = 10_000

// NewChecker returns a checker with empty caches.
func NewChecker(c Config) *Checker {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Used == nil {
		c.Used = func(uint64, time.Time) {}
	}
	key := make([]byte, sha256.Size)
	_, _ = rand.Read(key) // it never fails
	return &Checker{
		Config: c, key: key, seed: maphash.MakeSeed(), matches: matches,
		pairs: newLimiter(perPair), addresses: newLimiter(perAddress), names: newLimiter(perName),
		hashing: queue{capacity: hashingQueue, free: hashingSlots},
		correct: map[[sha256.Size]byte]struct{}{}, wrong: map[[sha256.Size]byte]uint64{},
		used: map[string]time.Time{}, seen: map[string]time.Time{},
	}
}

// Token returns the user of a token, and the token. The error is [ErrInvalid], [ErrExpired] or
// [ErrJoinOnly].
func (c *Checker) Token(text string) (*access.User, *pb.Token, error) {
	rules := c.Rules()
	t, err := c.find(rules, text)
	if err != nil {
		return nil, nil, err
	}
	if t.GetKind() == pb.Token_KIND_JOIN {
		return nil, nil, ErrJoinOnly
	}
	u, known := rules.UserByID(t.GetUser())
	if !known {
		return nil, nil, ErrInvalid
	}
	return u, t, nil
}

// JoinToken returns a token that lets machines join. The error is [ErrInvalid] or [ErrExpired].
func (c *Checker) JoinToken(text string) (*pb.Token, error) {
	rules := c.Rules()
	t, err := c.find(rules, text)
	if err == nil && !rules.MayJoin(t) {
		return nil, ErrInvalid
	}
	return t, err
}

func (c *Checker) find(rules *access.Rules, text string) (*pb.Token, error) {
	id, secret, ok := ParseToken(text)
	if !ok {
		return nil, ErrInvalid
	}
	t, found := rules.Token(id)
	if !found || !isSecretOf(t, secret) {
		return nil, ErrInvalid
	}
	now := c.Now()
	if c.expired(t, now) {
		return nil, ErrExpired
	}
	every := time.Hour
	if c.expiresIdle(t) {
		c.see(t.GetSecretHash(), now)
		every = min(every, c.EtcdTokenTTL/4)
	}
	if now.Sub(time.UnixMilli(t.GetUsedMs())) >= every { //nolint:forbidigo // nodes share only the wall clock
		c.reportUse(t, now, every)
	}
	return t, nil
}

// reportUse calls Used for a use that the rules do not record yet.
func (c *Checker) reportUse(t *pb.Token, now time.Time, every time.Duration) {
	c.mu.Lock()
	reported, known := c.used[string(t.GetSecretHash())]
	if report := !known || now.Sub(reported) >= every; !report {
		c.mu.Unlock()
		return
	}
	evictIfFull(c.used)
	c.used[string(t.GetSecretHash())] = now
	c.mu.Unlock()
	c.Used(t.GetId(), now)
}

// evictIfFull deletes an arbitrary entry if m is full.
func evictIfFull[K comparable, V any](m map[K]V) {
	if len(m) < maxChecked {
		return
	}
	for k := range m {
		delete(m, k)
		return
	}
}

// A token has the form kv_ID_SECRET, so that a leaked one is easy to recognize and a lookup needs
// no search. A join token also starts with the fingerprint of the cluster's certificate authority:
// see the program's authority package.
const tokenPrefix = "kv"

// NewSecret generates the secret of a token, and returns it with the hash to store.
func NewSecret() (secret string, hash []byte) {
	secret = strings.ToLower(rand.Text())
	return secret, hashSecret(secret)
}

func hashSecret(secret string) []byte {
	hash := sha256.Sum256([]byte(secret))
	return hash[:]
}

// FormatToken returns a token in the form that clients present.
func FormatToken(id uint64, secret string) string {
	return tokenPrefix + "_" + strconv.FormatUint(id, 36) + "_" + secret
}

// ParseToken is the inverse of [FormatToken].
func ParseToken(text string) (id uint64, secret string, ok bool) {
	parts := strings.Split(text, "_")
	if len(parts) != 3 || parts[0] != tokenPrefix || len(parts[2]) < 16 || len(parts[2]) > 128 {
		return 0, "", false
	}
	id, err := strconv.ParseUint(parts[1], 36, 64)
	return id, parts[2], err == nil && id != 0
}

// isSecretOf reports whether secret belongs to t.
func isSecretOf(t *pb.Token, secret string) bool {
	return subtle.ConstantTimeCompare(t.GetSecretHash(), hashSecret(secret)) == 1
}
