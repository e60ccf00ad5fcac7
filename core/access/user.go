package access

import (
	"cmp"
	"slices"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Root is the role that may do everything.
const Root = "root"

// User is somebody with all that his roles allow. It never changes.
type User struct {
	record      *pb.User
	root        bool
	read, write spans
	rights      []pb.Right
}

// Everybody is who asks while nothing is enforced: nobody in particular, who may do everything.
var Everybody = &User{record: &pb.User{}, root: true}

// ID is the user's own, and never another's.
func (u *User) ID() uint64 { return u.record.GetId() }

// Name is what the user logs in with.
func (u *User) Name() string { return u.record.GetName() }

// Password is the hash of it, or empty.
func (u *User) Password() string { return u.record.GetPassword() }

// Roles are the names of the user's roles.
func (u *User) Roles() []string { return slices.Clone(u.record.GetRoles()) }

// IsRoot says whether the user may do everything.
func (u *User) IsRoot() bool { return u.root }

// MayRead says whether the user may read a key.
func (u *User) MayRead(key []byte) bool {
	_, ok := u.read.at(key)
	return u.root || ok
}

// MayWrite says whether the user may write a key.
func (u *User) MayWrite(key []byte) bool {
	_, ok := u.write.at(key)
	return u.root || ok
}

// MayReadAll says whether the user may read all keys from one to below another; an empty one
// means all that follow.
func (u *User) MayReadAll(from, to []byte) bool { return u.root || u.read.cover(from, to) }

// MayWriteAll says the same of writing.
func (u *User) MayWriteAll(from, to []byte) bool { return u.root || u.write.cover(from, to) }

// Has says whether the user has a right.
func (u *User) Has(r pb.Right) bool { return u.root || slices.Contains(u.rights, r) }

// Rights are the names of those that the user has.
func (u *User) Rights() []string {
	return slices.DeleteFunc(RightNames(), func(name string) bool {
		right, _ := ParseRight(name)
		return !u.Has(right)
	})
}

// userWith makes a user of a record and the roles that it names.
func userWith(record *pb.User, roles []*pb.Role) *User {
	u := &User{record: record}
	var read, write []span
	for _, name := range record.GetRoles() {
		if name == Root {
			u.root = true
			continue
		}
		at, found := findRole(roles, name)
		if !found {
			continue // which cannot be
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

// span is the keys from one, which may be empty, to below another; an empty one means all
// that follow.
type span struct{ from, to string }

// spans are ascending, and apart from each other.
type spans []span

// union makes spans of what is in any order, and may overlap.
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

// at returns the one that has a key; false if none does.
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

// cover says whether all keys from one to below another are there.
func (s spans) cover(from, to []byte) bool {
	found, ok := s.at(from)
	return ok && (found.to == "" || len(to) > 0 && string(to) <= found.to)
}

// rightNames are how people write the rights.
var rightNames = map[pb.Right]string{
	pb.Right_RIGHT_MEMBERS:  "members",
	pb.Right_RIGHT_SETTINGS: "settings",
	pb.Right_RIGHT_BACKUP:   "backup",
	pb.Right_RIGHT_METRICS:  "metrics",
}

// NameOf is how people write a right.
func NameOf(r pb.Right) string { return rightNames[r] }

// ParseRight reads what [NameOf] writes.
func ParseRight(name string) (r pb.Right, ok bool) {
	for r, n := range rightNames {
		if n == name {
			return r, true
		}
	}
	return 0, false
}

// RightNames are those of all rights.
func RightNames() []string {
	names := make([]string, 0, len(rightNames))
	for _, n := range rightNames {
		names = append(names, n)
	}
	slices.Sort(names)
	return names
}
