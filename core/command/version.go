package command

import (
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// Version is the newest entry version that this build writes. It reads every version from 1 on.
// Package fsm documents what each version changes.
const Version = 11

// firstVersion is what every release reads.
const firstVersion = 1

// since returns the first version that supports everything in c. An older release would ignore part
// of it, or stop.
func since(c *pb.Command) byte {
	m, s := c.GetSetMember().GetMember(), c.GetConfigure().GetSettings()
	switch {
	case c.GetStageBackup().GetExact(), c.GetRestoreBackup().GetExact(), s != nil && s.HideCompacted != nil,
		c.GetReportArchive() != nil, c.GetForgetArchive() != nil, namesRight(c.GetChangeAccess(), pb.Right_RIGHT_ARCHIVE):
		return 10
	case c.GetRevert().GetLastRevision() != 0, c.GetSetQuota() != nil, s != nil && s.ReservePercent != nil:
		return 9
	case c.GetAnnounceMember() != nil, c.GetWithdrawMember() != nil,
		m.GetEtcdId() != 0, len(m.GetPeerUrls()) > 0, len(m.GetClientUrls()) > 0:
		return 9
	case c.GetMessage() != "", c.GetRevert() != nil, c.GetPurge() != nil, s != nil && s.JournalBytes != nil:
		return 8
	case c.GetHoldHistory() != nil:
		return 7
	case m.GetKey() != nil:
		return 6
	case m.GetNonvoting(), m.GetDrained(), s != nil && s.RemoveSilentAfterSeconds != nil,
		c.GetCompact() != nil, c.GetGrantLease().GetId() != 0, c.GetTxn() != nil && needsVersion4(c.GetTxn()),
		slices.ContainsFunc(c.GetWrite().GetMutations(), needsPrevious): // always rejected, but only if all members know the fields
		return 4
	case c.GetUser() != 0, c.GetChangeAccess() != nil, c.GetSetEncryption() != nil, c.GetStageBackup() != nil, c.GetRestoreBackup() != nil,
		m.GetEncryptionChange() != 0, s != nil && (s.MaxRequestsPerSecond != nil || s.MaxRequestsAtOnce != nil):
		return 3
	}
	return firstVersion
}

func namesRight(c *pb.ChangeAccess, r pb.Right) bool {
	return c != nil && (c.GetGrant().GetRight() == r || c.GetRevoke().GetRight() == r || slices.Contains(c.GetAddRole().GetRights(), r))
}

// needsVersion4 reports whether a transaction uses a feature of version 4.
func needsVersion4(t *pb.Txn) bool {
	for _, c := range t.GetCompare() {
		if _, isLease := c.GetTarget().(*pb.Compare_Lease); isLease || c.GetAll() != nil {
			return true
		}
	}
	for _, branch := range [][]*pb.Operation{t.GetSuccess(), t.GetFailure()} {
		for _, o := range branch {
			if m := o.GetMutation(); o.GetScan() != nil || o.GetTxn() != nil || m != nil && needsPrevious(m) {
				return true
			}
		}
	}
	return false
}

// needsPrevious reports whether a mutation depends on the key's previous version.
func needsPrevious(m *pb.Mutation) bool {
	return m.GetKeepValue() || m.GetKeepLease() || m.GetPrevious()
}

// beforeVersion5 returns c without the fields of version 5. It does not change c.
func beforeVersion5(c *pb.Command) *pb.Command {
	switch {
	case c.GetConfigure().GetAsDefaults():
		c = proto.CloneOf(c)
		c.GetConfigure().AsDefaults = false
	case c.GetTxn() != nil && hasVersion5(c.GetTxn()):
		c = proto.CloneOf(c)
		dropVersion5(c.GetTxn())
	}
	return c
}

func hasVersion5(t *pb.Txn) bool {
	has := func(o *pb.Operation) bool {
		return o.GetScan().GetRefusedAfter() != nil || o.GetScan().GetSelection() != nil || o.GetTxn() != nil && hasVersion5(o.GetTxn())
	}
	return t.GetLargeAnswer() || slices.ContainsFunc(t.GetSuccess(), has) || slices.ContainsFunc(t.GetFailure(), has)
}

func dropVersion5(t *pb.Txn) {
	t.LargeAnswer = false
	for _, o := range slices.Concat(t.GetSuccess(), t.GetFailure()) {
		if scan := o.GetScan(); scan != nil {
			scan.RefusedAfter, scan.Selection = nil, nil
		}
		if within := o.GetTxn(); within != nil {
			dropVersion5(within)
		}
	}
}
