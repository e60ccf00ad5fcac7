package raftguard

import "github.com/hashicorp/raft"

// hashicorp/raft keeps a leader whose heartbeats arrive, even if its entries never do. To decide whether
// another member would do better, a leader asks it to test its own links. The question is a heartbeat, and
// the answer is a flag in the response (see wire.go), because the connection for heartbeats
// may be the only one that works. A member of an older release ignores the question.

// AskForLinkTest asks a member to test its links, and reports whether they have just passed a test.
func (r *Raft) AskForLinkTest(s raft.Server, term uint64) (passed bool) {
	var resp raft.AppendEntriesResponse
	request := &raft.AppendEntriesRequest{RPCHeader: r.Header(), Term: term}
	attachLinkTest(request)
	if r.Transport.AppendEntries(s.ID, s.Address, request, &resp) != nil || !resp.Success {
		return false
	}
	p, _ := reportIn(resp.Addr)
	return p.flags&linksPassed != 0
}

// CannotForward reports whether a member has said in its last report that it cannot forward requests to its
// leader. A member of an older release never does.
func (r *Raft) CannotForward(id raft.ServerID) bool {
	return r.followers.of(id).flags&cannotForward != 0
}
