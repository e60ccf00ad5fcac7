package guard

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// hashicorp/raft reads the entries for a follower one by one, outside its main loop
// (setupAppendEntries in its replication.go). If the node loses leadership meanwhile, the
// next leader's entries may replace some of them, and a follower that has not heard from
// that leader would receive and keep a mix of both logs. So a request is sent only if the
// node is still leader in its term after the entries were read.
//
// This file can be deleted once setupAppendEntries reads under the protection of Raft's
// loop, or checks the term itself.

// checkLeader returns an error if this node is no longer leader in term.
func checkLeader(r replica, term uint64) error {
	if r.leadsIn(term) {
		return nil
	}
	return fmt.Errorf("%w: this node no longer leads in term %d", raft.ErrNotLeader, term)
}
