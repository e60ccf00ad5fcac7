package service

import (
	"context"
	"slices"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// NeedsLeader reports whether a read must go through [Caller.Serve]. Any node serves the others.
func NeedsLeader(o node.ReadOptions) bool {
	return o.Consistency == node.ReadLeader || o.Consistency == node.ReadStrong
}

// VisibleKeys removes the keys of a lease that the caller may not read. It returns [fsm.ErrNotOwner]
// if the caller may not see the lease.
func (c *Caller) VisibleKeys(ctx context.Context, l node.Lease, keys []string) ([]string, error) {
	u, err := c.User(ctx)
	switch {
	case err != nil:
		return nil, err
	case !l.IsFor(u):
		return nil, fsm.ErrNotOwner
	}
	return slices.DeleteFunc(keys, func(k string) bool { return !u.MayRead([]byte(k)) }), nil
}

// VisibleTokens returns the caller's own tokens in rules. Root can ask for those of all users.
func (c *Caller) VisibleTokens(ctx context.Context, rules *access.Rules, allUsers bool) ([]*commandpb.Token, error) {
	if allUsers {
		if err := c.Allow(ctx, access.NeedsRoot.Check); err != nil {
			return nil, err
		}
		return rules.Tokens(), nil
	}
	u, err := c.User(ctx)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(rules.Tokens(), func(t *commandpb.Token) bool { return u != access.Anonymous && t.GetUser() != u.ID() }), nil
}

// VisibleRanges returns a function that reports whether the caller may read all keys of a range.
func (c *Caller) VisibleRanges(ctx context.Context) (func(fsm.Range) bool, error) {
	u, err := c.User(ctx)
	return func(r fsm.Range) bool { return err == nil && ToRead(r)(u) == nil }, err
}
