package members

import (
	"google.golang.org/protobuf/proto"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// recordOf converts r to a member record.
func recordOf(r JoinRequest, joining bool) *pb.Member {
	return &pb.Member{
		Id: r.ID, RaftAddr: r.RaftAddr, HttpAddr: r.HTTPAddr, Incarnation: r.Incarnation,
		LogStore: r.LogStore, Transport: r.Transport, CommandVersion: r.CommandVersion, Joining: joining,
		EncryptionChange: r.EncryptionChange,
	}
}

// withRole copies to m the fields that the cluster decides, rather than the member itself.
func withRole(m, of *pb.Member) *pb.Member {
	m.Nonvoting, m.Drained, m.Key = of.GetNonvoting(), of.GetDrained(), of.GetKey()
	return m
}

// asJoined returns a copy of m marked as caught up.
func asJoined(m *pb.Member) *pb.Member {
	c := proto.CloneOf(m)
	c.Joining = false
	return c
}

// sameRecord reports whether a and b are equal and not nil.
func sameRecord(a, b *pb.Member) bool { return a != nil && b != nil && proto.Equal(a, b) }

// merged returns the record old updated with r. Fields that r omits keep their values.
func merged(r JoinRequest, old *pb.Member) *pb.Member {
	m := withRole(recordOf(r, old.GetJoining()), old)
	keep := func(field *string, was string) {
		if *field == "" {
			*field = was
		}
	}
	keep(&m.HttpAddr, old.GetHttpAddr())
	keep(&m.LogStore, old.GetLogStore())
	keep(&m.Transport, old.GetTransport())
	if m.GetIncarnation() == 0 { // a third party sent the request
		m.Incarnation, m.EncryptionChange = old.GetIncarnation(), old.GetEncryptionChange()
	}
	return m
}

// initialRecord returns the record for a node that joins with r. A member that lost its data
// directory keeps the role it has in before.
func initialRecord(r JoinRequest, before *pb.Member) *pb.Member {
	m := withRole(recordOf(r, true), before)
	m.Key = nil // it belongs to the old directory
	if before == nil || before.GetJoining() {
		m.Nonvoting = r.Nonvoter
	}
	return m
}

// IsPermanentNonvoter reports whether m is a nonvoter that has caught up and will not be promoted.
func IsPermanentNonvoter(m *pb.Member) bool { return m.GetNonvoting() && !m.GetJoining() }

// ownRecord returns what the record of this node should be once it has joined, if it is now known.
func (mg *Manager) ownRecord(known *pb.Member) *pb.Member {
	r := mg.cfg.Self()
	return mg.withListing(withRole(recordOf(r, false), known), r, known)
}

// IsCurrent reports whether m, the record of this node, needs no update.
func (mg *Manager) IsCurrent(m *pb.Member) bool { return sameRecord(asJoined(m), mg.ownRecord(m)) }
