package offline

import (
	"github.com/forkbikash/keyval/apps/keyval/internal/base/shellword"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

// membersAhead returns the members that have applied entries which a stopped node lacks.
func membersAhead(s *node.StoredState, running []api.Status) (ids []string) {
	for _, other := range running {
		if other.AppliedIndex > s.Index {
			ids = append(ids, other.Node.ID)
		}
	}
	return ids
}

// printCopies names the places that may have writes which a recovery would lose.
func (p program) printCopies(r recovery) {
	for _, id := range r.MembersAhead {
		p.PrintLine("\n%s is running, and has later entries than this node. Stop it, and recover that node instead.", id)
	}
	if len(r.Archives) == 0 {
		p.PrintLine("\nThis node knows of no archive. A backup, or an archive that began while it was down, may have later writes.")
	}
	for _, name := range r.Archives {
		url := shellword.Quote(name)
		p.PrintLine("\nAn archive may have writes that this node lacks. Check it first, on a machine that can read it:")
		p.PrintLine("  keyval archive list %s", url)
		p.PrintLine("If cluster %s goes beyond r%d there, restore it after the recovery, before clients write:", r.ClusterID, r.Revision)
		p.PrintLine("  keyval restore -access -archive %s -timeline %s", url, r.ClusterID)
		p.PrintLine("Add -identity FILE if it is encrypted.")
		p.PrintLine("If it ends at r%d, it may still have later revocations. Once the archiver runs, keyval doctor reports that.", r.Revision)
	}
}
