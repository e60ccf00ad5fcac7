package node

import (
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
)

// An upload stays while its parts keep arriving, and then expires through the log.
func TestAbandonedUploadExpires(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.cluster(1)
		leader := net.leader()
		for offset := range uint64(3) {
			if r, err := leader.Propose(t.Context(), command.StageBackup(7, offset, []byte{1})); err != nil || r.Err != nil {
				t.Fatalf("part %d: %v, %v", offset, err, r.Err)
			}
			time.Sleep(uploadTimeout - time.Minute)
		}
		before, _ := leader.State().Index()
		time.Sleep(2 * time.Minute)
		if after, _ := leader.State().Index(); leader.State().Upload().Size != 0 || after == before {
			t.Errorf("got the upload %+v at index %d, want none after an entry that follows %d", leader.State().Upload(), after, before)
		}
	})
}
