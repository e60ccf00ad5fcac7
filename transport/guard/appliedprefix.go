package guard

import "github.com/hashicorp/raft"

// Applied entries are committed, so they match every leader's log and need no comparison.
// But hashicorp/raft looks up the entry before the new ones in its log (appendEntries in
// its raft.go), and refuses the request if a snapshot has replaced that entry. A follower
// whose response to the first entries after a snapshot was lost is then sent that
// snapshot again and again. So the guard strips applied entries from a request before
// Raft sees it.
//
// This file can be deleted once appendEntries accepts a request that begins below the
// commit index.

// withoutApplied returns request without the entries that are already applied.
func withoutApplied(r replica, request *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	if !r.hasApplied(request.PrevLogEntry) {
		return request
	}
	rest := *request // an in-process transport may share it with the sender
	rest.PrevLogEntry, rest.PrevLogTerm = 0, 0
	for len(rest.Entries) > 0 && r.hasApplied(rest.Entries[0].Index) {
		rest.Entries = rest.Entries[1:]
	}
	return &rest
}
