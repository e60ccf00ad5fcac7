package etcdsource

import (
	"context"
	"errors"
	"iter"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
)

// ErrCompacted means that etcd compacted the revision during the read. Start over.
var ErrCompacted = errors.New("etcd has compacted the revision that was read")

// Source is a running etcd or a snapshot of one.
type Source interface {
	// Newest returns the keys that begin with prefix, at the newest revision.
	Newest(ctx context.Context, prefix string) (Contents, error)
	// Access returns the users and roles.
	Access(ctx context.Context) (Access, error)
	Close() error
}

// Contents are the keys and leases of an etcd at one revision.
type Contents interface {
	Revision() uint64
	// Keys returns the number of keys.
	Keys() uint64
	// All yields the keys in order, from the first at each call. It stops at the first error.
	All(ctx context.Context) iter.Seq2[fsm.KeyValue, error]
	// Leases returns the leases of the keys or, without a prefix, all leases, sorted by id.
	// Call it after All has finished.
	Leases(ctx context.Context) ([]fsm.Lease, error)
}

// Access holds etcd's users and roles.
type Access struct {
	// Enforced reports whether authentication is enabled.
	Enforced bool
	// Roles lists all roles except root.
	Roles []api.Role
	Users []User
}

// User is an etcd user.
type User struct {
	Name  string
	Roles []string
	// Hash is the password hash. It is empty if the user has no password or etcd does not
	// reveal it.
	Hash string
	// NoPassword reports whether the user was created without a password.
	NoPassword bool
}
