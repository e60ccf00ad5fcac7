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
	// ErrWrong says that there is no such user, or that the password or token is wrong. Which
	// of them is not told.
	ErrWrong = errors.New("the name, the password or the token is wrong")

	// ErrEnded says that a token was right, and has ended.
	ErrEnded = errors.New("the token has expired: log in again, or create a new one")

	// ErrJoinOnly says that a token is for machines that join the cluster.
	ErrJoinOnly = errors.New("this is a join token: it can only be used to add nodes to the cluster")
)

// SlowDownError reports that a password was not checked, because too many wrong ones came for its
// name or from its address.
type SlowDownError struct{ After time.Duration }

func (e *SlowDownError) Error() string {
	return fmt.Sprintf("too many wrong passwords for this user name or from this address: try again in %s, or use a token", e.After.Round(time.Second))
}

// Config is what a [Checker] needs.
type Config struct {
	// Rules are those of the moment.
	Rules func() *access.Rules
	// Used is told that a token is in use, once an hour at most for each. Nil is nobody.
	Used func(token uint64, at time.Time)
	// Now is the clock by which tokens expire; nil is [time.Now].
	Now func() time.Time
}

// Checker finds out who somebody is. It is safe for concurrent use.
type Checker struct {
	Config
	key      []byte // of cached passwords, so that they are nowhere in memory
	seed     maphash.Seed
	matches  func(hash, password string) bool
	decoys   decoys
	checking singleflight.Group

	pairs, addresses, names *limiter
	hashing                 queue

	mu      sync.Mutex
	correct map[[sha256.Size]byte]struct{} // by the id of the attempt
	wrong   map[[sha256.Size]byte]uint64   // the same, with the Changes of the rules at that time
	used    map[uint64]time.Time           // tokens of which Used was told
}

// maxChecked bounds what is remembered of passwords, and of tokens in use.
const maxChecked = 10_000

// NewChecker returns a checker that has seen nobody yet.
func NewChecker(c Config) *Checker {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Used == nil {
		c.Used = func(uint64, time.Time) {}
	}
	key := make([]byte, sha256.Size)
	_, _ = rand.Read(key) // which never fails
	return &Checker{
		Config: c, key: key, seed: maphash.MakeSeed(), matches: matches,
		pairs: newLimiter(perPair), addresses: newLimiter(perAddress), names: newLimiter(perName),
		hashing: queue{capacity: hashingQueue, free: hashingSlots},
		correct: map[[sha256.Size]byte]struct{}{}, wrong: map[[sha256.Size]byte]uint64{}, used: map[uint64]time.Time{},
	}
}

// Token returns the user of a token, and the token. The error is [ErrWrong], [ErrEnded] or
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
		return nil, nil, ErrWrong
	}
	return u, t, nil
}

// JoinToken returns a token that lets machines join. The error is [ErrWrong] or [ErrEnded].
func (c *Checker) JoinToken(text string) (*pb.Token, error) {
	rules := c.Rules()
	t, err := c.find(rules, text)
	if err == nil && !rules.MayJoin(t) {
		return nil, ErrWrong
	}
	return t, err
}

func (c *Checker) find(rules *access.Rules, text string) (*pb.Token, error) {
	id, secret, ok := ParseToken(text)
	if !ok {
		return nil, ErrWrong
	}
	t, found := rules.Token(id)
	if !found || !isSecretOf(t, secret) {
		return nil, ErrWrong
	}
	// Nodes have no other clock in common than that of the calendar.
	now := c.Now()
	if t.GetEndsMs() != 0 && now.UnixMilli() >= t.GetEndsMs() { //nolint:forbidigo // see above
		return nil, ErrEnded
	}
	if now.Sub(time.UnixMilli(t.GetUsedMs())) >= time.Hour { //nolint:forbidigo // see above
		c.tellUse(id, now)
	}
	return t, nil
}

// tellUse tells of a use that the rules do not have yet.
func (c *Checker) tellUse(id uint64, now time.Time) {
	c.mu.Lock()
	told, known := c.used[id]
	if tell := !known || now.Sub(told) >= time.Hour; !tell {
		c.mu.Unlock()
		return
	}
	makeRoom(c.used)
	c.used[id] = now
	c.mu.Unlock()
	c.Used(id, now)
}

// makeRoom forgets any one where there are too many.
func makeRoom[K comparable, V any](m map[K]V) {
	if len(m) < maxChecked {
		return
	}
	for k := range m {
		delete(m, k)
		return
	}
}

// A token is written kv_ID_SECRET, so that it is recognised where it should not be, and found
// without a search. One for machines that join begins with the fingerprint of the cluster's
// authority: see package authority of the program.
const tokenPrefix = "kv"

// NewSecret draws the secret of a token, and returns the hash that is kept of it.
func NewSecret() (secret string, hash []byte) {
	secret = strings.ToLower(rand.Text())
	return secret, hashSecret(secret)
}

func hashSecret(secret string) []byte {
	hash := sha256.Sum256([]byte(secret))
	return hash[:]
}

// FormatToken is what a user shows of a token.
func FormatToken(id uint64, secret string) string {
	return tokenPrefix + "_" + strconv.FormatUint(id, 36) + "_" + secret
}

// ParseToken takes apart what [FormatToken] makes.
func ParseToken(text string) (id uint64, secret string, ok bool) {
	parts := strings.Split(text, "_")
	if len(parts) != 3 || parts[0] != tokenPrefix || len(parts[2]) < 16 || len(parts[2]) > 128 {
		return 0, "", false
	}
	id, err := strconv.ParseUint(parts[1], 36, 64)
	return id, parts[2], err == nil && id != 0
}

// isSecretOf says whether a secret is that of a token.
func isSecretOf(t *pb.Token, secret string) bool {
	return subtle.ConstantTimeCompare(t.GetSecretHash(), hashSecret(secret)) == 1
}
