package fsm

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// The leader proposes to revoke expired leases, and a renewal that is applied first wins.
func TestRenewalWinsOverExpiry(t *testing.T) {
	s := New()
	id := applyOne(s, command.GrantLease(time.Second)).ID
	applyAll(t, s, command.Write(command.PutLeased([]byte("b"), nil, id), command.PutLeased([]byte("a"), nil, id), command.Put([]byte("c"), nil)))
	expired, _, err := s.Lease(id)
	if err != nil || expired != (Lease{ID: id, TTL: time.Second, Generation: 1, Keys: 2}) {
		t.Fatalf("the lease is %+v, %v", expired, err)
	}
	applyAll(t, s, command.KeepLease(id))
	if r := applyOne(s, command.RevokeLease(id, expired.Generation)); !errors.Is(r.Err, ErrRenewed) {
		t.Fatalf("the revocation of an earlier generation gave %+v", r)
	}
	revision := s.Revision()
	if r := applyOne(s, command.RevokeLease(id, expired.Generation+1)); r.Err != nil || r.Deleted != 2 || r.Revision != revision+1 {
		t.Fatalf("the revocation of the present one gave %+v", r)
	}
	events, _, err := s.Events(Range{}, Position{Revision: revision}, 0)
	if err != nil || len(events) != 2 || events[0].Key != "a" || events[1].Key != "b" || !events[1].Deleted {
		t.Errorf("the lease's end was %+v, %v", events, err)
	}
	for _, c := range []*pb.Command{command.KeepLease(id), command.RevokeLease(id, 0)} {
		if r := applyOne(s, c); !errors.Is(r.Err, ErrNoLease) {
			t.Errorf("after its end, %v gives %+v", c, r)
		}
	}
	for _, ttl := range []time.Duration{0, -time.Second, time.Microsecond, 1<<63 - 1} {
		if r := applyOne(s, command.GrantLease(ttl)); !errors.Is(r.Err, ErrTTL) {
			t.Errorf("a lease of %v gave %+v", ttl, r)
		}
	}
}

// A snapshot includes the keys of an ended lease, and their deletion.
func TestEndOfLeaseWithManyKeysIsRestored(t *testing.T) {
	s := applied(t, command.GrantLease(time.Second), command.GrantLease(time.Second))
	for i := range 3 * bulkKeys {
		applyAll(t, s, command.Write(command.PutLeased(fmt.Append(nil, i), []byte("value"), uint64(1+i%2))))
	}
	before := s.Revision()
	if l, keys, err := s.Lease(1); err != nil || l.Keys != 3*bulkKeys/2 || len(keys) != l.Keys || !slices.IsSorted(keys) {
		t.Fatalf("lease %+v has %d keys, %v", l, len(keys), err)
	}
	applyAll(t, s, command.RevokeLease(1, 1))
	for name, state := range map[string]*State{"as it was": s, "restored": restored(t, s)} {
		n, _, err := state.Count(Range{}, 0)
		then, _, pastErr := state.Count(Range{}, before)
		if n != 3*bulkKeys/2 || then != 3*bulkKeys || err != nil || pastErr != nil || state.Summary() != s.Summary() {
			t.Errorf("%s, the state has %d keys, and before the end of the lease %d, %v, %v", name, n, then, err, pastErr)
		}
		checkInside(t, state)
	}
}

func TestAllLeasesInChunks(t *testing.T) {
	l := newLimited(t, 0)
	l.chunkKeys = 3
	for id := range uint64(12) {
		l.must(command.GrantLeaseWithID(math.MaxUint64-id, time.Hour))
	}
	for id := range uint64(4) {
		l.must(command.RevokeLease(math.MaxUint64-5-id, 0))
	}
	if got, want := slices.Collect(l.AllLeases()), l.Leases(); len(want) != 8 || !slices.Equal(got, want) {
		t.Errorf("got %v, want the 8 leases %v", got, want)
	}
}

func TestNewLeaseSkipsChosenIDs(t *testing.T) {
	s := New()
	for i, chosen := range []uint64{1, 2, 0} {
		if r := applyNewest(s, command.GrantLeaseWithID(chosen, time.Minute)); r.Err != nil || r.ID != uint64(i+1) {
			t.Errorf("asking for the id %d: got %d, %v, want %d", chosen, r.ID, r.Err, i+1)
		}
	}
}
