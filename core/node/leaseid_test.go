package node

import (
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
)

// A new cluster gives out other ids than the one before it, whose clients may still have leases.
func TestLeaseIDsAreNotRepeated(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		time.Sleep(time.Second) // virtual time begins at leaseEpoch, where ids are small
		net.cluster(1)
		known := map[uint64]bool{}
		for range 100 {
			id := net.apply(net.leader(), command.GrantLease(time.Minute)).ID
			if known[id] || id < 1<<leaseRandomBits || id >= 1<<53 {
				t.Fatalf("the id %d is repeated or out of range", id)
			}
			known[id] = true
		}
		time.Sleep(time.Second)
		var next leaseIDs
		for range 100 {
			if id := next.next(time.Now()); known[id] {
				t.Errorf("another cluster repeats the id %d", id)
			}
		}
	})
}

func TestLeaseIDsGrowWhileTheClockIsSetBack(t *testing.T) {
	var ids leaseIDs
	now := time.Now()
	last := ids.next(now)
	for range 10_000 {
		now = now.Add(-time.Second)
		id := ids.next(now)
		if id <= last {
			t.Fatalf("%d follows %d, want a greater id", id, last)
		}
		last = id
	}
}
