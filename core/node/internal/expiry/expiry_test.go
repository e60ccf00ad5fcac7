package expiry

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/outcome"
	"github.com/forkbikash/keyval/core/tick"
)

const ttl = 3 * time.Second

// A fault is a way in which a proposal or a confirmation fails.
type fault struct {
	hangs   bool // the step takes longer than a lease lasts
	commit  commit
	deposes bool // another leader follows
}

// commit is when the entry of a failed step is committed.
type commit int

const (
	never commit = iota
	atOnce
	late // just before the next entry
)

// fakeLog is the log of a leader. It checks each entry against what the leader has promised.
type fakeLog struct {
	t      *testing.T
	state  *fsm.State
	timers *Timers

	mu        sync.Mutex
	depose    context.CancelFunc
	term      uint64
	version   uint32
	entries   int                  // that were proposed
	promised  map[uint64]time.Time // until when each lease must last
	inFlight  []*pb.Command
	hungSince time.Time
	steps     int
	failAt    int // counting from 1
	fault     fault
}

func newLog(t *testing.T) *fakeLog {
	l := &fakeLog{t: t, state: fsm.New(), version: command.Version, promised: map[uint64]time.Time{}}
	l.timers = New(Config{MaxPerEntry: 2, Logger: slog.New(slog.DiscardHandler)}, l)
	return l
}

// lead runs one leadership after another, until the test ends.
func (l *fakeLog) lead() {
	go func() {
		for l.t.Context().Err() == nil {
			ctx, cancel := context.WithCancel(l.t.Context())
			l.mu.Lock()
			l.depose = cancel
			l.term++
			l.apply(command.Noop())
			l.mu.Unlock()
			l.timers.Lead(ctx)
		}
	}()
	synctest.Wait()
}

func (l *fakeLog) apply(commands ...*pb.Command) []fsm.Result {
	index, _ := l.state.Index()
	results := l.state.ApplyEntry(fsm.Entry{Index: index + 1, Term: l.term, Version: l.version, Time: time.Now(), Commands: commands}, nil)
	l.timers.Applied(commands, results, l.state)
	for id, until := range l.promised {
		if _, found := l.state.FindLease(id); !found && time.Now().Before(until) {
			l.t.Errorf("lease %d has expired %v early", id, time.Until(until))
		}
	}
	return results
}

func (l *fakeLog) State() *fsm.State { return l.state }

func (l *fakeLog) StalledFor() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hungSince.IsZero() {
		return 0
	}
	return time.Since(l.hungSince)
}

// Confirm is a step without an entry.
func (l *fakeLog) Confirm(ctx context.Context) error {
	_, err := l.ProposeAll(ctx, nil)
	return err
}

func (l *fakeLog) ProposeAll(ctx context.Context, commands []*pb.Command) ([]fsm.Result, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// The age of leases cannot overtake a renewal, nor follow one that its leader has lost.
	for len(commands) > 0 && commands[0].GetAgeLeases() != nil && !l.hungSince.IsZero() {
		l.mu.Unlock()
		tick.Sleep(ctx, expiryInterval)
		l.mu.Lock()
		if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
	if commands != nil {
		l.apply(l.inFlight...)
		l.inFlight = nil
		l.entries++
	}
	if l.steps++; l.steps != l.failAt {
		return l.apply(commands...), nil
	}
	l.t.Logf("%+v at step %d, %v", l.fault, l.steps, commands)
	if l.fault.hangs {
		if commands != nil {
			l.hungSince = time.Now()
		}
		l.mu.Unlock()
		time.Sleep(2 * ttl)
		l.mu.Lock()
		l.hungSince = time.Time{}
	}
	switch l.fault.commit {
	case atOnce:
		l.apply(commands...)
	case late:
		l.inFlight = commands
	}
	if l.fault.deposes {
		l.depose()
	}
	return nil, outcome.ErrUnknown
}

// renew serves a renewal as node.Node.Propose does.
func (l *fakeLog) renew(id uint64) error {
	c, sent := command.KeepLease(id), time.Now()
	release := l.timers.Suspend(c)
	results, done, err := l.timers.Renew(l.t.Context(), c)
	if !done && err == nil {
		results, err = l.ProposeAll(l.t.Context(), []*pb.Command{c})
	}
	if release(err); err != nil {
		return err
	}
	if err = results[0].Err; err == nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.promised[id] = sent.Add(ttl)
	}
	return err
}

// Each step in the life of a lease fails in turn, in each way. No lease may expire before the time that
// its client was promised, and each must expire once it is no longer renewed.
func TestFailureAtEachStep(t *testing.T) {
	for _, tc := range []struct {
		name   string
		leases uint64 // from an earlier leader
		client func(*fakeLog)
	}{
		{"abandoned", 5, func(*fakeLog) {}},
		{"abandoned during elections", 1, func(l *fakeLog) {
			for range 4 {
				l.electAfter(ttl * 9 / 10)
			}
		}},
		{"renewed late during elections", 2, func(l *fakeLog) {
			for range 3 {
				time.Sleep(ttl * 8 / 10)
				_ = l.renew(1) // it may have failed before
				l.electAfter(ttl / 10)
			}
		}},
		{"renewed in time", 1, func(l *fakeLog) {
			for range 4 {
				time.Sleep(ttl - time.Second)
				if err := l.renew(1); errors.Is(err, fsm.ErrNoLease) {
					l.t.Error("the lease has expired, although each renewal came in time")
				}
			}
		}},
		{"renewed in turn", 2, func(l *fakeLog) { // the second renewal waits for the first
			time.Sleep(ttl - time.Second)
			if err := errors.Join(l.renew(1), l.renew(2)); errors.Is(err, fsm.ErrNoLease) {
				l.t.Error("a lease has expired while the log was stalled")
			}
		}},
		{"renewed during its revocation", 1, func(l *fakeLog) {
			_ = l.renew(1) // later renewals could bypass the log
			time.Sleep(ttl + expiryInterval*3/2)
			for range 4 {
				_ = l.renew(1) // it may be too late
				time.Sleep(ttl - time.Second)
			}
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for _, f := range allFaults() {
				for step, reached := 1, true; reached && !t.Failed(); step++ {
					synctest.Test(t, func(t *testing.T) {
						l := newLog(t)
						l.failAt, l.fault = step, f
						for id := range tc.leases {
							l.apply(command.GrantLeaseWithID(id+1, ttl))
							l.promised[id+1] = time.Now().Add(ttl)
						}
						l.lead()
						tc.client(l)
						l.wantAllExpire()
						reached = l.steps >= step
					})
				}
			}
		})
	}
}

func allFaults() (all []fault) {
	for _, c := range []commit{never, atOnce, late} {
		for _, hangs := range []bool{false, true} {
			all = append(all, fault{hangs, c, false}, fault{hangs, c, true})
		}
	}
	return all
}

// wantAllExpire allows for a TTL, a step that hangs, and another TTL under the next leader.
func (l *fakeLog) wantAllExpire() {
	l.t.Helper()
	synctest.Sleep(4*ttl + time.Second)
	if left := l.state.Leases(); len(left) > 0 {
		l.t.Errorf("got the leases %+v, want all expired", left)
	}
}

// A leader that cannot confirm that it leads promises nothing: its successor may have revoked the lease.
func TestRenewalNeedsConfirmation(t *testing.T) {
	c := command.KeepLease(1)
	for _, renewals := range [][]*pb.Command{{c}, {c, c}} {
		synctest.Test(t, func(t *testing.T) {
			l := newLog(t)
			l.failAt = 1
			l.lead()
			l.apply(command.GrantLeaseWithID(1, ttl))
			if _, done, err := l.timers.Renew(t.Context(), renewals...); done || err == nil {
				t.Errorf("%d renewals: got %t, %v, want an error", len(renewals), done, err)
			}
		})
	}
}

// While a revocation fails, the lease ends and a restore brings it back. The timers learn of a restore
// before the state is replaced.
func TestFailedRevocationLeavesNewTimerAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLog(t)
		l.failAt, l.fault = 1, fault{hangs: true}
		l.lead()
		l.apply(command.GrantLeaseWithID(1, ttl))
		backup := l.state.Leases()
		time.Sleep(2 * ttl)
		l.apply(command.RevokeLease(1, 0))
		l.timers.Restart(backup)
		time.Sleep(ttl + time.Second)
		if left, _ := l.timers.Remaining(backup[0]); left >= ttl {
			t.Errorf("the restored lease has %v left, want a running timer", left)
		}
	})
}
