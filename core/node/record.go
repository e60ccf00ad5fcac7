package node

import (
	"net"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// record is r as the cluster records it.
func (r JoinRequest) record(joining bool) *pb.Member {
	return &pb.Member{
		Id: r.ID, RaftAddr: r.RaftAddr, HttpAddr: r.HTTPAddr, Incarnation: r.Incarnation,
		LogStore: r.LogStore, Transport: r.Transport, CommandVersion: r.CommandVersion, Joining: joining,
		EncryptionChange: r.EncryptionChange,
	}
}

// record is what the cluster knows of the member id; nil when it knows nothing.
func (n *Node) record(id string) *pb.Member {
	if m, ok := n.state().Member(id); ok {
		return m
	}
	return nil
}

// withRole is m with what the cluster decides about a member, and not the member itself.
func withRole(m, of *pb.Member) *pb.Member {
	m.Nonvoting, m.Drained, m.Key = of.GetNonvoting(), of.GetDrained(), of.GetKey()
	return m
}

// settled is m once it has caught up.
func settled(m *pb.Member) *pb.Member {
	c := proto.CloneOf(m)
	c.Joining = false
	return c
}

// sameRecord says whether a and b tell the same of a member.
func sameRecord(a, b *pb.Member) bool { return a != nil && b != nil && proto.Equal(a, b) }

// merged is what the cluster should record when the member recorded as old asks
// as r: what r does not tell stays as it was.
func (r JoinRequest) merged(old *pb.Member) *pb.Member {
	m := withRole(r.record(old.GetJoining()), old)
	keep := func(field *string, was string) {
		if *field == "" {
			*field = was
		}
	}
	keep(&m.HttpAddr, old.GetHttpAddr())
	keep(&m.LogStore, old.GetLogStore())
	keep(&m.Transport, old.GetTransport())
	if m.GetIncarnation() == 0 { // somebody else asks
		m.Incarnation, m.EncryptionChange = old.GetIncarnation(), old.GetEncryptionChange()
	}
	return m
}

// first is what the cluster should record of a node that joins as r. One that lost its
// directory stays what before says that it was.
func (r JoinRequest) first(before *pb.Member) *pb.Member {
	m := withRole(r.record(true), before)
	m.Key = nil // it belongs to the old directory
	if before == nil || before.GetJoining() {
		m.Nonvoting = r.Nonvoter
	}
	return m
}

// stays says whether m is a nonvoter that has caught up, and that nobody promotes.
func stays(m *pb.Member) bool { return m.GetNonvoting() && !m.GetJoining() }

// loopback says whether addr is host:port with a host that only this machine
// reaches. Addresses in another form belong to other transports: unknown.
func loopback(addr string) (is, known bool) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false, false
	}
	if strings.EqualFold(host, "localhost") {
		return true, true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback(), ip != nil
}
