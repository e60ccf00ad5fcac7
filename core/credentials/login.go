package credentials

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/maphash"
	"net/netip"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/ratelimit"
)

// An attempt is a name and a password from an address.
type attempt struct {
	name, password string
	from           netip.Prefix
	rules          *access.Rules
	hash           string            // empty for an unknown name, and for a user without a password
	id             [sha256.Size]byte // MAC of the name, the password, the address and the hash
}

// errAbandoned reports that the request that ran a shared check ended before the check did.
var errAbandoned = errors.New("password check abandoned")

// Password returns the user of a name and a password that came from an address. After too many
// wrong passwords for the name or from the address it waits for its turn, at most 20 seconds. The
// error is [ErrInvalid], a [*ThrottledError], that of ctx, or [context.DeadlineExceeded] if too many
// passwords are waiting to be hashed.
func (c *Checker) Password(ctx context.Context, name, password string, from netip.Addr) (*access.User, error) {
	a := &attempt{name: name, password: password, from: ratelimit.At(from).From, rules: c.Rules()}
	u, known := a.rules.User(name)
	if known {
		a.hash = u.Password()
	}
	a.id = c.mac(a)
	correct, cached := c.cached(a)
	switch {
	case cached && !correct: // not a new guess: a client with an old password delays no other
		return nil, ErrInvalid
	case cached && c.pairs.hasToken(c.pairKey(a)):
		// Without a token a cached password must wait like any other. Otherwise each guess that
		// is not accepted at once would be known to be wrong, at no cost.
		return u, nil
	}
	if err := c.checkShared(ctx, a); err != nil {
		return nil, err
	}
	return u, nil
}

// checkShared runs one check for concurrent equal attempts, such as those of a program that starts.
func (c *Checker) checkShared(ctx context.Context, a *attempt) error {
	for ctx.Err() == nil {
		result := c.checking.DoChan(string(a.id[:]), func() (any, error) {
			waiting, cancel := context.WithTimeout(ctx, maxWait)
			defer cancel()
			err := c.check(waiting, a)
			if err != nil && ctx.Err() != nil {
				return nil, errAbandoned
			}
			return nil, err
		})
		select {
		case r := <-result:
			if !errors.Is(r.Err, errAbandoned) {
				return r.Err
			}
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// check takes a token of each limit, and then hashes the password. Nothing that it waits for
// depends on whether the user exists.
func (c *Checker) check(ctx context.Context, a *attempt) (err error) {
	pair := c.pairs.bucket(c.pairKey(a))
	if err := pair.take(ctx, false); err != nil {
		return err
	}
	defer func() { pair.settle(err == nil) }()
	if correct, _ := c.cached(a); correct {
		return nil
	}

	address := c.addresses.bucket(maphash.Comparable(c.seed, a.from))
	if err := address.take(ctx, pair.suspect()); err != nil {
		return err
	}
	defer func() { address.settle(err == nil) }()

	name := c.names.bucket(maphash.String(c.seed, a.name))
	if err := name.take(ctx, address.suspect()); err != nil {
		return err
	}
	defer func() { name.settle(err == nil) }()

	if !c.hashing.acquire(ctx, address.suspect()) {
		return errBusy
	}
	start := time.Now()
	correct := c.verify(a)
	c.cache(a, correct)
	if !correct {
		// The slot rests for as long as it worked, so wrong passwords use one processor at most.
		time.AfterFunc(time.Since(start), c.hashing.release)
		return ErrInvalid
	}
	c.hashing.release()
	return nil
}

// verify hashes the password of an attempt. A wrong one is hashed once with each set of parameters
// that any user has, so the work is the same for every name.
func (c *Checker) verify(a *attempt) bool {
	if a.hash != "" && c.matches(a.hash, a.password) {
		return true
	}
	own := decoyOf(a.hash)
	for _, decoy := range c.decoys.of(a.rules) {
		if decoy != own {
			c.matches(decoy, a.password)
		}
	}
	return false
}

func (c *Checker) pairKey(a *attempt) uint64 {
	type pair struct {
		name string
		from netip.Prefix
	}
	return maphash.Comparable(c.seed, pair{a.name, a.from})
}

func (c *Checker) mac(a *attempt) (sum [sha256.Size]byte) {
	h := hmac.New(sha256.New, c.key)
	// The lengths keep the user "a" with the password "b:c" from sharing a check with "a:b" and "c".
	_, _ = fmt.Fprintf(h, "%s %d %d %s%s%s", a.from, len(a.hash), len(a.name), a.hash, a.name, a.password)
	h.Sum(sum[:0])
	return sum
}

func (c *Checker) cached(a *attempt) (correct, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, correct = c.correct[a.id]; correct {
		return true, true
	}
	changes, found := c.wrong[a.id]
	return false, found && changes == a.rules.Changes()
}

// cache keeps wrong passwords apart, so that guesses do not evict correct ones. A wrong one is
// checked again after any change of the rules, so that the cache does not reveal which user changed.
func (c *Checker) cache(a *attempt, correct bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if correct {
		evictIfFull(c.correct)
		c.correct[a.id] = struct{}{}
		return
	}
	evictIfFull(c.wrong)
	c.wrong[a.id] = a.rules.Changes()
}
