package peering

import "github.com/hashicorp/raft"

// IsHeartbeat reports whether command is a heartbeat, by the test of raft.NetworkTransport (handleCommand in
// its net_transport.go).
func IsHeartbeat(command any) bool {
	r, ok := command.(*raft.AppendEntriesRequest)
	return ok && r.Term != 0 && (len(r.Addr) > 0 || r.Leader != nil) && //nolint:staticcheck // deprecated, and still sent
		r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}
