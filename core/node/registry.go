package node

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// A Registry is the part of the replicated state that the certificates of nodes are checked against.
// Its methods are those of [fsm.State].
type Registry interface {
	Member(id string) (*pb.Member, bool)
	Removed(incarnation uint64) bool
	Access() *access.Rules
	LastID() uint64
	MinVersion() uint32
}

// Registry returns what this node has applied. Call it again for each check: a snapshot replaces it.
func (n *Node) Registry() Registry { return n.state() }

// Registry returns the registry at the end of the log.
func (r *Remains) Registry() Registry { return r.state }

// BindKey records the key pair of a member. The error wraps [command.ErrTooNew] while a member runs an
// older release. It is a *[Refusal] if the incarnation is not a member, or else an error of
// [Node.Propose].
func (n *Node) BindKey(ctx context.Context, id string, incarnation uint64, key *pb.MemberKey) error {
	if err := n.lockAsLeader(ctx); err != nil {
		return err
	}
	defer n.unlockMembership()
	m := n.record(id)
	if m == nil || m.GetIncarnation() != incarnation {
		return &Refusal{RefusedNotMember, fmt.Sprintf("incarnation %x of node %s is not a member", incarnation, id)}
	}
	if proto.Equal(m.GetKey(), key) {
		return nil
	}
	m.Key = key
	return n.propose(ctx, command.SetMember(m))
}
