package guard

import "github.com/hashicorp/raft"

// hashicorp/raft refuses a vote, and a pre-vote, to a candidate that its own
// configuration does not list as a voter (requestVote and requestPreVote in its raft.go).
// That can leave a cluster without a leader: when one fails right after it promoted a
// node, a voter that has not yet received the change refuses the promoted node, whose log
// is newer, and cannot win itself. In Raft, servers grant votes regardless of their
// configuration (thesis, section 4.2.2): the comparison of logs keeps removed nodes out,
// and pre-vote keeps them from disrupting the cluster.
//
// So a refused candidate retries in a way that passes the check. A second request is
// harmless, because a voter votes for only one candidate per term.
//
// This file can be deleted once requestVote and requestPreVote look at the log alone.

// RequestVote retries without the candidate's id, as in Raft's older protocol, for which
// the check is skipped.
func (t guarded) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if _, err := t.guard.attached(); err != nil {
		return err
	}
	err := t.Transport.RequestVote(id, target, args, resp)
	if err != nil || resp.Granted || resp.Term > args.Term || len(args.ID) == 0 {
		return err
	}
	anonymous := *args // shared with the requests to other voters
	anonymous.ID = nil
	*resp = raft.RequestVoteResponse{}
	return t.Transport.RequestVote(id, target, &anonymous, resp)
}

type preVoter struct {
	inner raft.WithPreVote
	guard *Guard
}

// RequestPreVote retries under the voter's own id, the one most likely to be in the
// voter's configuration.
func (p preVoter) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if _, err := p.guard.attached(); err != nil {
		return err
	}
	err := p.inner.RequestPreVote(id, target, args, resp)
	if err != nil || resp.Granted || resp.Term > args.Term || len(args.ID) == 0 {
		return err
	}
	asVoter := *args // shared with the requests to other voters
	asVoter.ID = []byte(id)
	*resp = raft.RequestPreVoteResponse{}
	return p.inner.RequestPreVote(id, target, &asVoter, resp)
}
