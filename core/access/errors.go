package access

import (
	"errors"
	"fmt"
	"strconv"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Refusals of a change. Nothing is changed then.
var (
	// ErrName says that a user, role or token cannot have this name.
	ErrName = errors.New("a name must be 1 to 256 bytes of printable text without surrounding spaces")

	// ErrUserExists says that there is a user of that name.
	ErrUserExists = errors.New("the user already exists")

	// ErrNoUser says that there is no such user.
	ErrNoUser = errors.New("there is no such user")

	// ErrRoleExists says that there is a role of that name.
	ErrRoleExists = errors.New("the role already exists")

	// ErrNoRole says that there is no such role, or that the user does not have it.
	ErrNoRole = errors.New("there is no such role")

	// ErrRootRole says that the role root may do everything, and cannot be changed.
	ErrRootRole = errors.New("the role root has all permissions and cannot be changed")

	// ErrPermission says that a permission is for no keys, or for neither reading nor
	// writing.
	ErrPermission = errors.New("a permission must allow reading or writing at least one key")

	// ErrNotGranted says that the role does not have what is to be taken from it.
	ErrNotGranted = errors.New("the role does not have this permission")

	// ErrNoToken says that a token belongs to nobody, or has no secret.
	ErrNoToken = errors.New("the token is incomplete")

	// ErrNoRoot says that nobody could change anything any more.
	ErrNoRoot = errors.New("no user with the role root would be left to manage users")

	// ErrTooMany says that there are as many users, roles or tokens as there can be.
	ErrTooMany = errors.New("limit reached")

	// ErrUserGone says that the user who asked does not exist any more.
	ErrUserGone = errors.New("the requesting user has been deleted")
)

// DeniedError says what a user has no right to.
type DeniedError struct {
	User string
	// Right is what is missing, where it is no key.
	Right pb.Right
	// From and To are the keys, and Write is whether they would be written.
	From, To string
	Range    bool // there is more than the one key From
	Write    bool
	// Other is what none of the above says.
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
		return fmt.Sprintf("user %s does not have the right %q", e.User, NameOf(e.Right))
	case !e.Range:
		what = does + " the key " + quote(e.From)
	case e.From == "" && e.To == "":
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
