package raftguard

// hashicorp/raft saves a vote under the candidate's address, and grants it again in that term to any
// candidate at that address, without comparing logs (requestVote in its raft.go). If members swap
// addresses during an election, two of them can win the same term.
//
// So a vote is never granted twice. A candidate asks again only after a rejection, and nothing is lost.
//
// This file can be deleted when Raft saves the candidate's id.

// voteCandidateKey is keyLastVoteCand in raft.go of hashicorp/raft.
const voteCandidateKey = "LastVoteCand"

// Get implements raft.StableStore. It returns a candidate that matches no address.
func (s voteStore) Get(key []byte) ([]byte, error) {
	value, err := s.StableStore.Get(key)
	if string(key) == voteCandidateKey && value != nil {
		return append([]byte{0}, value...), err
	}
	return value, err
}
