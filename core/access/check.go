package access

import (
	"cmp"
	"fmt"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Check returns a [*DeniedError] if the user is not allowed every part of a command, including both
// branches of a transaction. The state machine checks the ownership of leases and sessions.
func (r *Rules) Check(u *User, c *pb.Command) error {
	if u.root {
		return nil
	}
	switch op := c.GetOp().(type) {
	case *pb.Command_Write:
		for _, m := range op.Write.GetMutations() {
			if err := u.checkMutation(m); err != nil {
				return err
			}
		}
		return nil
	case *pb.Command_Txn:
		return u.checkTxn(op.Txn)
	case *pb.Command_Revert: // the result reveals which keys differ
		return cmp.Or(u.checkWriteAll(op.Revert.GetFrom(), op.Revert.GetTo()), u.CheckReadAll(op.Revert.GetFrom(), op.Revert.GetTo()))
	case *pb.Command_Purge: // it also compacts
		return cmp.Or(u.checkWriteAll(op.Purge.GetFrom(), op.Purge.GetTo()), u.CheckRight(pb.Right_RIGHT_SETTINGS))
	case *pb.Command_ReportArchive:
		return NeedsArchive.Check(u)
	case *pb.Command_Configure, *pb.Command_SetQuota, *pb.Command_ForgetArchive:
		return u.CheckRight(pb.Right_RIGHT_SETTINGS)
	case *pb.Command_Compact: // all users share the history
		return u.CheckRight(pb.Right_RIGHT_SETTINGS)
	case *pb.Command_ChangeAccess:
		return r.checkChange(u, op.ChangeAccess)
	case *pb.Command_StageBackup:
		return u.CheckRight(pb.Right_RIGHT_BACKUP)
	case *pb.Command_RestoreBackup:
		if op.RestoreBackup.GetAccess() {
			return u.CheckRoot()
		}
		return u.CheckRight(pb.Right_RIGHT_BACKUP)
	case *pb.Command_GrantLease, *pb.Command_KeepLease, *pb.Command_RevokeLease,
		*pb.Command_OpenSession, *pb.Command_CloseSession, *pb.Command_Noop:
		return nil
	}
	return &DeniedError{User: u.Name(), Other: "run a command that is reserved for nodes"}
}

// CheckRight returns a [*DeniedError] if the user does not have a right.
func (u *User) CheckRight(right pb.Right) error {
	if u.Has(right) {
		return nil
	}
	return &DeniedError{User: u.Name(), Right: right}
}

// CheckRead returns a [*DeniedError] if the user may not read a key.
func (u *User) CheckRead(key []byte) error {
	if u.MayRead(key) {
		return nil
	}
	return &DeniedError{User: u.Name(), From: string(key)}
}

// CheckReadAll returns a [*DeniedError] if the user may not read all keys in [from, to). An empty
// to means no upper bound.
func (u *User) CheckReadAll(from, to []byte) error {
	if u.MayReadAll(from, to) {
		return nil
	}
	return &DeniedError{User: u.Name(), From: string(from), To: string(to), Range: true}
}

// CheckWrite returns a [*DeniedError] if the user may not write a key.
func (u *User) CheckWrite(key []byte) error {
	if u.MayWrite(key) {
		return nil
	}
	return &DeniedError{User: u.Name(), From: string(key), Write: true}
}

func (u *User) checkWriteAll(from, to []byte) error {
	if u.MayWriteAll(from, to) {
		return nil
	}
	return &DeniedError{User: u.Name(), From: string(from), To: string(to), Range: true, Write: true}
}

func (u *User) checkMutation(m *pb.Mutation) error {
	all, isRange := m.GetAction().(*pb.Mutation_DeleteRange)
	if !isRange {
		if m.GetPrevious() {
			if err := u.CheckRead(m.GetKey()); err != nil {
				return err
			}
		}
		return u.CheckWrite(m.GetKey())
	}
	to := all.DeleteRange.GetTo()
	if err := u.checkWriteAll(m.GetKey(), to); err != nil {
		return err
	}
	if m.GetPrevious() {
		return u.CheckReadAll(m.GetKey(), to)
	}
	return nil
}

// checkTxn checks everything that the response can reveal, including comparisons.
func (u *User) checkTxn(t *pb.Txn) error {
	for _, c := range t.GetCompare() {
		if err := u.checkCompare(c); err != nil {
			return err
		}
	}
	for _, branch := range [][]*pb.Operation{t.GetSuccess(), t.GetFailure()} {
		for _, o := range branch {
			if err := u.checkOperation(o); err != nil {
				return err
			}
		}
	}
	return nil
}

func (u *User) checkCompare(c *pb.Compare) error {
	if c.GetAll() != nil {
		return u.CheckReadAll(c.GetKey(), c.GetAll().GetTo())
	}
	return u.CheckRead(c.GetKey())
}

func (u *User) checkOperation(o *pb.Operation) error {
	switch step := o.GetStep().(type) {
	case *pb.Operation_Mutation:
		return u.checkMutation(step.Mutation)
	case *pb.Operation_Scan:
		return u.CheckReadAll(step.Scan.GetFrom(), step.Scan.GetTo())
	case *pb.Operation_Txn:
		return u.checkTxn(step.Txn)
	}
	return u.CheckRead(o.GetGet())
}

// checkChange lets users change their own passwords and tokens. Everything else requires root.
func (r *Rules) checkChange(u *User, c *pb.ChangeAccess) error {
	switch change := c.GetChange().(type) {
	case *pb.ChangeAccess_SetPassword:
		if change.SetPassword.GetUser() == u.Name() {
			return nil
		}
	case *pb.ChangeAccess_AddToken:
		if change.AddToken.GetKind() == pb.Token_KIND_JOIN {
			return u.CheckRight(pb.Right_RIGHT_MEMBERS)
		}
		if change.AddToken.GetUser() == u.ID() {
			return nil
		}
	case *pb.ChangeAccess_RevokeTokens:
		for _, id := range change.RevokeTokens.GetIds() {
			if t, found := r.Token(id); found && t.GetUser() != u.ID() {
				return &DeniedError{User: u.Name(), Other: fmt.Sprintf("revoke the token %d, which belongs to another user", id)}
			}
		}
		return nil
	}
	return u.CheckRoot()
}

// CheckRoot returns a [*DeniedError] if the user does not have the role root.
func (u *User) CheckRoot() error {
	if u.root {
		return nil
	}
	return &DeniedError{User: u.Name(), Other: "manage users and roles: that requires the role root"}
}
