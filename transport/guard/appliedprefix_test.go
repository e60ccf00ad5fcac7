package guard

import (
	"testing"

	"github.com/hashicorp/raft"
)

// The answer to the first entries after a snapshot is lost, so they are sent again.
func TestEntriesAfterSnapshotSentTwice(t *testing.T) {
	fault(t, receiver, func(l *lab) bool {
		l.start(setup{}, "a")
		a := l.peer("a", nil)
		if resp, err := a.snapshot(2, 10, 2, "old"); err != nil || !resp.Success {
			l.Fatalf("the snapshot: %+v, %v", resp, err)
		}
		request := raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 10, PrevLogTerm: 2, Entries: entries(2, 11, "new")}
		if !a.append(request) {
			l.Fatal("the entry was refused when it came first")
		}
		return !a.append(request)
	})
}
