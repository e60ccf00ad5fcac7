package fsm

import (
	"cmp"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Access returns the current access rules. They are immutable, so call it again to see later
// changes. It takes no lock, because every request calls it.
func (s *State) Access() *access.Rules { return s.access.Load() }

// LastID returns the highest id assigned to a user, token, lease or session. A token whose id is at
// most LastID and that is missing from the rules has been revoked.
func (s *State) LastID() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.lastID
}

// Authorize checks whether a command's user may run it now. The error is a [*access.DeniedError],
// [access.ErrUserGone], [access.ErrRevoked] or [ErrNotOwner]. The check is repeated when the command is applied.
func (s *State) Authorize(c *pb.Command) error {
	if c.GetUser() == 0 {
		return nil
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.authorize(c)
}

func (s *State) authorize(c *pb.Command) error {
	if c.GetUser() == 0 || !s.Access().Enforced() {
		return nil
	}
	u, found := s.Access().UserByID(c.GetUser())
	if !found {
		return access.ErrUserGone
	}
	if err := s.Access().CheckCredential(u, access.CredentialOf(c)); err != nil || u.IsRoot() { // older entries have none
		return err
	}
	if at, found := s.dedup.find(c.GetSessionId()); found && !sameOwner(s.dedup.sessions[at].owner, u.ID()) {
		return ErrNotOwner
	}
	if err := s.Access().Check(u, c); err != nil {
		return err
	}
	return cmp.Or(s.checkOwner(u, c), s.checkCompacted(u, c))
}

// checkOwner rejects a command that touches another user's lease or session. Ids can be guessed.
func (s *State) checkOwner(u *access.User, c *pb.Command) error {
	checked := map[uint64]bool{0: true}
	switch op := c.GetOp().(type) {
	case *pb.Command_Write:
		for _, m := range op.Write.GetMutations() {
			if err := s.checkLease(u, m.GetLease(), checked); err != nil {
				return err
			}
		}
	case *pb.Command_Txn:
		return s.checkLeases(u, op.Txn, checked)
	case *pb.Command_KeepLease:
		return s.checkLease(u, op.KeepLease.GetId(), checked)
	case *pb.Command_RevokeLease:
		if err := s.checkLease(u, op.RevokeLease.GetId(), checked); err != nil {
			return err
		}
		return s.checkLeased(u, op.RevokeLease.GetId())
	case *pb.Command_CloseSession:
		if at, found := s.dedup.find(op.CloseSession.GetId()); found && !sameOwner(s.dedup.sessions[at].owner, u.ID()) {
			return ErrNotOwner
		}
	}
	return nil
}

// checkLeases checks every lease that a transaction names, including in nested transactions.
func (s *State) checkLeases(u *access.User, t *pb.Txn, checked map[uint64]bool) error {
	for _, branch := range [][]*pb.Operation{t.GetSuccess(), t.GetFailure()} {
		for _, o := range branch {
			err := s.checkLease(u, o.GetMutation().GetLease(), checked)
			if within := o.GetTxn(); within != nil {
				err = s.checkLeases(u, within, checked)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// checkLease checks that the user may use a lease, unless it is among the checked ones. As in etcd, a
// lease without an owner is open to those who may write all of its keys.
func (s *State) checkLease(u *access.User, id uint64, checked map[uint64]bool) error {
	if checked[id] {
		return nil
	}
	switch l := s.leases.find(id); {
	case l == nil:
	case !sameOwner(l.owner, u.ID()):
		return ErrNotOwner
	case l.owner == 0 && s.since(version10):
		checked[id] = true
		return s.checkLeased(u, id)
	}
	return nil
}

// checkLeased checks that the user may delete all keys of a lease, since revoking it deletes them.
func (s *State) checkLeased(u *access.User, id uint64) error {
	for _, at := range s.leases.keys[id] {
		if err := s.checkDeleted(u, at); err != nil {
			return err
		}
	}
	tree := s.leases.trees[id]
	if tree == nil {
		return nil
	}
	for from, more := "", true; more; more = from != "" {
		slots, next := tree.take(from, scanChunk)
		for _, at := range slots {
			if err := s.checkDeleted(u, at); err != nil {
				return err
			}
		}
		from = next
	}
	return nil
}

// checkDeleted omits the key from its error, because the user may not be allowed to know of it.
func (s *State) checkDeleted(u *access.User, at slot) error {
	if s.bulkDeleted(at) || u.MayWrite(bytesOf(s.space.entries.key(at))) {
		return nil
	}
	return &access.DeniedError{User: u.Name(), Other: "delete all keys of the lease"}
}

func (s *State) changeAccess(by *pb.Command) (id uint64, err error) {
	c := by.GetChangeAccess()
	if !s.since(version3) {
		return 0, fmt.Errorf("%w: users require version %d", ErrMinVersion, version3)
	}
	name := cmp.Or(c.GetAddUser().GetName(), c.GetAddRole().GetName(), c.GetAddToken().GetName())
	if !s.since(version5) && strings.Contains(name, ":") {
		return 0, fmt.Errorf("%w, and no colon while a member runs an older release: upgrade all nodes first", access.ErrName)
	}
	if !s.since(version9) && cmp.Or(c.GetAddUser().GetEtcdPassword(), c.GetSetPassword().GetEtcdPassword()) != "" {
		return 0, fmt.Errorf("%w: password hashes for etcd require version %d", ErrMinVersion, version9)
	}
	if u, known := s.Access().UserByID(by.GetUser()); known && c.GetAddToken() != nil && s.since(version10) {
		c = proto.CloneOf(c)
		c.GetAddToken().PasswordUser = s.Access().PasswordUser(u, access.CredentialOf(by))
	}
	changed, given, err := s.Access().Change(c, s.lastID+1)
	if err != nil {
		return 0, err
	}
	if s.since(version6) {
		changed = changed.WithoutUnauthorizedJoins()
	}
	s.access.Store(changed)
	if given {
		s.lastID++
		id = s.lastID
	}
	return id, nil
}

// sameOwner reports whether user may use something that belongs to owner. Anything created while
// access was not enforced has no owner.
func sameOwner(owner, user uint64) bool { return owner == 0 || user == 0 || owner == user }

// appendOwner appends owner to a hash input unless it is 0, so that hashes from before owners
// existed stay the same.
func appendOwner(b []byte, owner uint64) []byte {
	if owner == 0 {
		return b
	}
	return appendFrame(b, 'o', owner)
}
