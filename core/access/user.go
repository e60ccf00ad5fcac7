package access

import (
	"cmp"
	"slices"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Root is the role that may do everything.
const Root = "root"

// User is a user with the combined permissions of all its roles. It is immutable.
type User struct {
	record      *pb.User
	root        bool
	read, write spans
	rights      []pb.Right

	passwordDigest, nameDigest uint64 // see Credential
}

// Anonymous is the anonymous user for requests while access is not enforced. It may do everything.
var Anonymous = &User{record: &pb.User{}, root: true}

// ID returns the user's id, which is never reused.
func (u *User) ID() uint64 { return u.record.GetId() }

// Name returns the login name.
func (u *User) Name() string { return u.record.GetName() }

// Password returns the password hash, or "" if the user has no password.
func (u *User) Password() string { return u.record.GetPassword() }

// Roles returns the names of the user's roles.
func (u *User) Roles() []string { return slices.Clone(u.record.GetRoles()) }

// IsRoot reports whether the user may do everything.
func (u *User) IsRoot() bool { return u.root }

// MayRead reports whether the user may read a key.
func (u *User) MayRead(key []byte) bool {
	_, ok := u.read.at(key)
	return u.root || ok
}

// MayWrite reports whether the user may write a key.
func (u *User) MayWrite(key []byte) bool {
	_, ok := u.write.at(key)
	return u.root || ok
}

// MayReadAll reports whether the user may read all keys in [from, to). An empty to means no upper
// bound.
func (u *User) MayReadAll(from, to []byte) bool { return u.root || u.read.covers(from, to) }

// MayWriteAll is like MayReadAll for writing.
func (u *User) MayWriteAll(from, to []byte) bool { return u.root || u.write.covers(from, to) }

// Has reports whether the user has a right.
func (u *User) Has(r pb.Right) bool { return u.root || slices.Contains(u.rights, r) }

// Rights returns the names of the user's rights.
func (u *User) Rights() []string {
	return slices.DeleteFunc(RightNames(), func(name string) bool {
		right, _ := ParseRight(name)
		return !u.Has(right)
	})
}

// newUser builds a user from a record and the roles that it names.
func newUser(record *pb.User, roles []*pb.Role) *User {
	u := &User{record: record, passwordDigest: digest('p', record.GetPassword()), nameDigest: digest('n', record.GetName())}
	var read, write []span
	for _, name := range record.GetRoles() {
		if name == Root {
			u.root = true
			continue
		}
		at, found := findRole(roles, name)
		if !found {
			continue // cannot happen
		}
		for _, p := range roles[at].GetPermissions() {
			s := span{string(p.GetFrom()), string(p.GetTo())}
			if p.GetRead() {
				read = append(read, s)
			}
			if p.GetWrite() {
				write = append(write, s)
			}
		}
		u.rights = append(u.rights, roles[at].GetRights()...)
	}
	u.read, u.write = union(read), union(write)
	return u
}

// span is the key range [from, to). An empty to means no upper bound.
type span struct{ from, to string }

// spans is a sorted list of disjoint ranges.
type spans []span

// union merges ranges that may be unsorted and may overlap.
func union(all []span) spans {
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	joined := all[:0]
	for _, s := range all {
		last := len(joined) - 1
		if last < 0 || joined[last].to != "" && joined[last].to < s.from {
			joined = append(joined, s)
		} else if s.to == "" || joined[last].to != "" && joined[last].to < s.to {
			joined[last].to = s.to
		}
	}
	return joined
}

// at returns the span that contains key, and whether there is one.
func (s spans) at(key []byte) (span, bool) {
	low, high := 0, len(s)
	for low < high {
		if middle := (low + high) / 2; string(key) < s[middle].from {
			high = middle
		} else {
			low = middle + 1
		}
	}
	if low == 0 {
		return span{}, false
	}
	found := s[low-1]
	return found, found.to == "" || string(key) < found.to
}

// covers reports whether s contains all keys in [from, to).
func (s spans) covers(from, to []byte) bool {
	found, ok := s.at(from)
	return ok && (found.to == "" || len(to) > 0 && string(to) <= found.to)
}

// rightNames holds the user-facing names of the rights.
var rightNames = map[pb.Right]string{
	pb.Right_RIGHT_MEMBERS:  "members",
	pb.Right_RIGHT_SETTINGS: "settings",
	pb.Right_RIGHT_BACKUP:   "backup",
	pb.Right_RIGHT_METRICS:  "metrics",
	pb.Right_RIGHT_ARCHIVE:  "archive",
}

// NameOf returns the user-facing name of a right.
func NameOf(r pb.Right) string { return rightNames[r] }

// ParseRight is the inverse of [NameOf].
func ParseRight(name string) (r pb.Right, ok bool) {
	for r, n := range rightNames {
		if n == name {
			return r, true
		}
	}
	return 0, false
}

// RightNames returns the sorted names of all rights.
func RightNames() []string {
	names := make([]string, 0, len(rightNames))
	for _, n := range rightNames {
		names = append(names, n)
	}
	slices.Sort(names)
	return names
}
