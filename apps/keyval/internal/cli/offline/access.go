package offline

import (
	"fmt"

	"github.com/forkbikash/keyval/apps/keyval/internal/backup/accessdiff"
	"github.com/forkbikash/keyval/core/node"
)

// noteAccess names who has access after a recovery. Only the lost members knew what was revoked later.
func (p program) noteAccess(s *node.StoredState) {
	if !s.Access().Enforced() {
		return
	}
	for _, c := range accessdiff.Kept(accessdiff.FromRecords(s.Access().Records())) {
		_, _ = fmt.Fprintln(p.Stderr, "keyval: access:", c) // the line is only informational
	}
	p.warn("access is as this node last knew it: after the recovery, repeat any revocation or keyval cert rotate that it has missed")
}
