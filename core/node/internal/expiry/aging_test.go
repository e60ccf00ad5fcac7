package expiry

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/command"
)

// electAfter begins a new term after the given time.
func (l *fakeLog) electAfter(d time.Duration) {
	synctest.Sleep(d)
	l.mu.Lock()
	l.depose()
	l.mu.Unlock()
	synctest.Wait()
}

func TestLeaseEndsDespiteElections(t *testing.T) {
	const ttl = time.Minute
	for term := 700 * time.Millisecond; term < ttl; term += term / 7 {
		synctest.Test(t, func(t *testing.T) {
			l := newLog(t)
			l.lead()
			l.apply(command.GrantLeaseWithID(1, ttl))
			if err := l.renew(1); err != nil {
				t.Fatal(err)
			}
			l.mu.Lock()
			l.promised[1] = time.Now().Add(ttl) // renew assumes a shorter one
			l.mu.Unlock()
			end := time.Now().Add(3 * ttl)
			for l.electAfter(ttl - time.Second); time.Now().Before(end); {
				l.electAfter(min(term, time.Until(end)))
			}
			if left := l.state.Leases(); len(left) > 0 {
				t.Errorf("with terms of %v, got %+v after three TTLs, want no lease", term, left)
			}
		})
	}
}

func TestEntriesForAging(t *testing.T) {
	for _, tc := range []struct {
		name    string
		version uint32
		renews  bool
		most    int
	}{
		{"only the renewals that are on time", command.Version, true, 10},
		{"a few and the revocation", command.Version, false, 20},
		{"none in an older format", 10, false, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newLog(t)
			l.version = tc.version
			l.apply(command.GrantLeaseWithID(1, ttl))
			l.lead()
			for range 10 {
				l.electAfter(ttl / 4)
				l.electAfter(ttl / 4)
				if tc.renews && l.renew(1) != nil {
					t.Errorf("%s: a renewal failed", tc.name)
				}
			}
			if l.entries > tc.most {
				t.Errorf("%s: got %d entries, want at most %d", tc.name, l.entries, tc.most)
			}
		})
	}
}

// A node may lead again before the timers of its last term have stopped.
func TestInheritedLeaseIsRenewedInLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLog(t)
		l.lead()
		l.apply(command.GrantLeaseWithID(1, ttl))
		l.term++
		l.apply(command.Noop())
		if err := l.renew(1); err != nil || l.entries != 1 {
			t.Errorf("got %v and %d entries, want one entry", err, l.entries)
		}
	})
}

// The retry of a grant does not defeat a pending revocation, so the next renewal must.
func TestRepeatedGrantSettlesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLog(t)
		l.failAt, l.fault = 1, fault{commit: late}
		l.lead()
		grant := command.GrantLeaseWithID(1, ttl)
		grant.IdempotencyKey = []byte("key")
		l.apply(grant)
		synctest.Sleep(ttl + expiryInterval*3/2)
		l.apply(grant)
		_ = l.renew(1) // it may be too late
		l.apply(l.inFlight...)
	})
}
