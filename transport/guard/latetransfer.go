package guard

import (
	"encoding/binary"
	"errors"

	"github.com/hashicorp/raft"
)

// To transfer leadership, a leader asks another node to start an election immediately,
// and voters grant their votes even though they have a leader (Raft thesis, section
// 3.10). Like every message, that request should carry a term. In hashicorp/raft it does
// not, and it is honored from any sender at any time (timeoutNow in its raft.go), so a
// delayed request deposes a later leader. The guard adds the sender's term, and honors
// the request only from the node's current leader in that term. An unguarded sender
// includes no term, and must simply be the current leader.
//
// This file can be deleted once TimeoutNowRequest has a term that timeoutNow compares.

var errNotItsLeader = errors.New("only the current leader can ask a node to start an election")

// TimeoutNow adds the term in which this node is leader.
func (t guarded) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	r, err := t.guard.attached()
	if err != nil {
		return err
	}
	term := r.term()
	if err := checkLeader(r, term); err != nil {
		return err
	}
	args.Addr = stamp(term) // hashicorp/raft allocates args for each call
	return t.Transport.TimeoutNow(id, target, args, resp)
}

// fromCurrentLeader reports whether request comes from this node's current leader.
func fromCurrentLeader(r replica, request *raft.TimeoutNowRequest) bool {
	if fixDisabled("transfer-term") {
		return true
	}
	if !settle(r) {
		return false
	}
	term, named := stamped(request.Addr)
	return r.follows(request.ID) && (!named || term == r.term())
}

// Raft never reads the address in the header of a TimeoutNowRequest, so the term is
// stored there, after a byte that no address starts with.

func stamp(term uint64) []byte { return binary.BigEndian.AppendUint64([]byte{0}, term) }

// stamped returns the term in b, and false when there is none.
func stamped(b []byte) (term uint64, ok bool) {
	if len(b) != 9 || b[0] != 0 {
		return 0, false
	}
	return binary.BigEndian.Uint64(b[1:]), true
}
