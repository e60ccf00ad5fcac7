package credentials

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/ratelimit"
)

var (
	// ErrWrong says that there is no such user, or that the password or token is wrong. Which
	// of them is not told.
	ErrWrong = errors.New("the name, the password or the token is wrong")

	// ErrEnded says that a token was right, and has ended.
	ErrEnded = errors.New("the token has ended: log in again, or make another")

	// ErrJoinOnly says that a token is for machines that join the cluster.
	ErrJoinOnly = errors.New("the token is for machines that join the cluster, and for nothing else")
)

// SlowDownError says that there were too many wrong passwords: no other is looked at for some
// time.
type SlowDownError struct{ After time.Duration }

func (e *SlowDownError) Error() string {
	return fmt.Sprintf("too many wrong passwords came from this address: try again in %s", e.After.Round(time.Second))
}

// Config is what a [Checker] needs.
type Config struct {
	// Rules are those of the moment.
	Rules func() *access.Rules
	// Used is told that a token is in use, once an hour at most for each. Nil is nobody.
	Used func(token uint64, at time.Time)
	// Now is the clock; nil is [time.Now].
	Now func() time.Time
}

// Checker finds out who somebody is. It is safe for concurrent use.
type Checker struct {
	Config
	key      []byte // of remembered passwords, so that they are nowhere in memory
	failures failures
	checking singleflight.Group

	mu      sync.Mutex
	checked map[[sha256.Size]byte]string // the hash that a name's password matches
	used    map[uint64]time.Time         // tokens of which Used was told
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
		Config: c, key: key, failures: failures{of: map[attempt]*failed{}},
		checked: map[[sha256.Size]byte]string{}, used: map[uint64]time.Time{},
	}
}

// dummy is checked for users who do not exist, so that the time does not tell.
var dummy = sync.OnceValue(func() string {
	hash, _ := Hash(context.Background(), "nobody's")
	return hash
})

// Password returns the user of a name and a password that came from an address. The error is
// [ErrWrong], a [*SlowDownError] or that of ctx, which ends the wait while others are checked.
func (c *Checker) Password(ctx context.Context, name, password string, from netip.Addr) (*access.User, error) {
	u, known := c.Rules().User(name)
	hash := ""
	if known {
		hash = u.Password()
	}
	mac := c.mac(name, password)
	if known && hash != "" && c.remembers(mac, hash) {
		return u, nil
	}
	// Many requests of a program that has just started share one check.
	checked := c.checking.DoChan(string(mac[:]), func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkTimeout)
		defer cancel()
		return nil, c.check(ctx, attempt{ratelimit.At(from).From, name}, mac, hash, password)
	})
	select {
	case r := <-checked:
		if r.Err != nil {
			return nil, r.Err
		}
		return u, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// checkTimeout is how long a password may wait until it is checked.
const checkTimeout = 5 * time.Second

// check checks a password against a user's hash, which is empty if there is none.
func (c *Checker) check(ctx context.Context, a attempt, mac [sha256.Size]byte, hash, password string) error {
	undo, err := c.failures.begin(a, c.Now())
	if err != nil {
		return err
	}
	against := hash
	if hash == "" {
		against = dummy()
	}
	right, err := matches(ctx, against, password)
	switch {
	case err != nil:
		undo()
		return err
	case !right || hash == "":
		return ErrWrong
	}
	undo()
	c.failures.forgive(a)
	c.remember(mac, hash)
	return nil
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
	t, err := c.find(c.Rules(), text)
	if err == nil && t.GetKind() != pb.Token_KIND_JOIN {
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

func (c *Checker) mac(name, password string) (sum [sha256.Size]byte) {
	h := hmac.New(sha256.New, c.key)
	// The length keeps the user "a" with the password "b:c" from sharing a check with "a:b" and "c".
	_, _ = fmt.Fprintf(h, "%d:%s%s", len(name), name, password)
	h.Sum(sum[:0])
	return sum
}

// remembers says whether a password was found to match this hash, which is another once the
// password has changed.
func (c *Checker) remembers(mac [sha256.Size]byte, hash string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.checked[mac] == hash
}

func (c *Checker) remember(mac [sha256.Size]byte, hash string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	makeRoom(c.checked)
	c.checked[mac] = hash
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
