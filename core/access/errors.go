package access

import (
	"errors"
	"fmt"
	"strconv"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Errors that refuse a change. The rules are left unchanged.
var (
	// ErrName means that a user, role or token cannot have this name.
	ErrName = errors.New("a name must be 1 to 256 bytes of printable text without surrounding spaces")

	// ErrUserExists means that a user with that name already exists.
	ErrUserExists = errors.New("the user already exists")

	// ErrNoUser means that there is no such user.
	ErrNoUser = errors.New("there is no such user")

	// ErrRoleExists means that a role with that name already exists.
	ErrRoleExists = errors.New("the role already exists")

	// ErrNoRole means that there is no such role, or that the user does not have it.
	ErrNoRole = errors.New("there is no such role")

	// ErrRootRole means that the role root may do everything, and cannot be changed.
	ErrRootRole = errors.New("the role root has all permissions and cannot be changed")

	// ErrPermission means that a permission covers no keys, or allows neither reading nor writing.
	ErrPermission = errors.New("a permission must allow reading or writing at least one key")

	// ErrNotGranted means that the role does not have the permission or right to be revoked.
	ErrNotGranted = errors.New("the role does not have this permission")

	// ErrNoToken means that a token has no kind or no secret.
	ErrNoToken = errors.New("the token is incomplete")

	// ErrNoRoot means that the change would leave no user with the role root.
	ErrNoRoot = errors.New("no user with the role root would be left to manage users")

	// ErrTooMany means that the limit on users, roles, permissions or tokens is reached.
	ErrTooMany = errors.New("limit reached")

	// ErrRevoked means that the token or password of a request is no longer valid.
	ErrRevoked = errors.New("the token was revoked, or the password was changed")

	// ErrUserGone means that the requesting user no longer exists.
	ErrUserGone = errors.New("the requesting user has been deleted")
)

// DeniedError describes an operation that a user is not allowed.
type DeniedError struct {
	User string
	// Right is the missing right, if the operation is not about keys.
	Right pb.Right
	// From and To are the key range, and Write reports whether the operation is a write.
	From, To string
	Range    bool // a range, not the single key From
	Write    bool
	// Other describes any other denied operation.
	Other string
}

func (e *DeniedError) Error() string {
	does := "read"
	if e.Write {
		does = "write"
	}
	var what string
	switch {
	case e.Other != "":
		what = e.Other
	case e.Right != pb.Right_RIGHT_UNSPECIFIED:
		return fmt.Sprintf("user %s does not have the %q permission", e.User, NameOf(e.Right))
	case !e.Range:
		what = does + " the key " + quote(e.From)
	case e.From <= "\x00" && e.To == "": // no key is smaller
		what = does + " all keys"
	case e.To == "":
		what = does + " all keys from " + quote(e.From) + " on"
	default:
		what = does + " all keys from " + quote(e.From) + " to below " + quote(e.To)
	}
	return fmt.Sprintf("user %s may not %s", e.User, what)
}

func quote(key string) string {
	const most = 64
	if len(key) > most {
		return strconv.Quote(key[:most]) + "..."
	}
	return strconv.Quote(key)
}
