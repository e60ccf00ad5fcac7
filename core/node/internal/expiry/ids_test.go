package expiry

import (
	"testing"
	"time"
)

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
