package tcp

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/transport/internal/testbed"
)

func TestPreconnect(t *testing.T) {
	t.Parallel()
	testbed.CheckPreconnect(t, Open, standbyConns)
}

func TestPipelineDoesNotWaitForDial(t *testing.T) {
	a, _ := openGated(t)
	a.Preconnect([]raft.Server{{ID: "a"}, {ID: "b", Address: "127.0.0.1:0"}})
	if _, err := a.AppendEntriesPipeline("b", "127.0.0.1:0"); !errors.Is(err, raft.ErrPipelineReplicationNotSupported) {
		t.Errorf("got %v, want %v", err, raft.ErrPipelineReplicationNotSupported)
	}
}

// standbyOf counts the usable standby connections of n, and those among them that have TLS.
func standbyOf(n *network) (all, encrypted int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, r := range n.reserves {
		for _, w := range r.conns {
			if w.usable() && w.owner.encrypted {
				encrypted++
			}
			if w.usable() {
				all++
			}
		}
	}
	return all, encrypted
}

func TestStandbyFollowsEncryptionAndRole(t *testing.T) {
	t.Parallel()
	a, b := open(t, rafttransport.Config{ID: "a"}), open(t, rafttransport.Config{ID: "b"})
	await := func(what string, wantAll, wantEncrypted int) {
		t.Helper()
		testbed.Until(t, what, func() bool {
			all, encrypted := standbyOf(a)
			return all == wantAll && encrypted == wantEncrypted
		})
	}
	members := []raft.Server{{ID: "a"}, {ID: "b", Address: b.LocalAddr(), Suffrage: raft.Nonvoter}}
	a.Preconnect(members)
	await("plain connections", standbyConns, 0)

	both := rafttransport.Encryption{TLS: testbed.NewAuthority(t).Mutual(t, "127.0.0.1", time.Now().Add(time.Hour)), AcceptPlain: true}
	if err := errors.Join(b.SetEncryption(both), a.SetEncryption(both)); err != nil {
		t.Fatal(err)
	}
	if all, encrypted := standbyOf(a); all != encrypted {
		t.Errorf("%d plain connections are still usable", all-encrypted)
	}
	await("encrypted connections", standbyConns, standbyConns)

	members[0].Suffrage = raft.Nonvoter
	a.Preconnect(members)
	await("a non-voter keeps none", 0, 0)
}
