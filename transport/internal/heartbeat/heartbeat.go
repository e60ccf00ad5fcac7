// Package heartbeat recognizes the requests that a transport passes to Raft's heartbeat handler.
package heartbeat

import "github.com/hashicorp/raft"

// Is reports whether command is a heartbeat, by the test of raft.NetworkTransport (handleCommand in
// its net_transport.go).
func Is(command any) bool {
	r, ok := command.(*raft.AppendEntriesRequest)
	return ok && r.Term != 0 && (len(r.Addr) > 0 || r.Leader != nil) && //nolint:staticcheck // deprecated, and still sent
		r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}
