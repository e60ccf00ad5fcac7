package raftguard

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// The leader's estimate of a follower's clock is never ahead of it, and is as close as the fastest
// response allows.
func TestFollowerClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p followers
		run, began := uint64(1), time.Now().Add(-time.Hour)
		for _, step := range []struct {
			name      string
			before    func()
			back, lag time.Duration // the response's travel time; how far the estimate may lag
		}{
			{"a slow response", func() {}, 2 * time.Second, 2 * time.Second},
			{"a fast response", func() {}, time.Millisecond, time.Millisecond},
			{"a slow response after a fast one", func() {}, 2 * time.Second, 4 * time.Millisecond},
			{"a clock that was stopped", func() { began = began.Add(time.Minute) }, time.Second, time.Second},
			{"a restart", func() { run, began = 2, time.Now() }, 3 * time.Second, 3 * time.Second},
		} {
			step.before()
			sent, addr := time.Now(), report{clock: reading{run, time.Since(began)}}.encode()
			time.Sleep(step.back)
			p.note("n1", sent, addr)
			got := p.of("n1").clockAt(time.Now())
			if lag := time.Since(began) - got.since; got.run != run || lag < 0 || lag > step.lag {
				t.Errorf("after %s: run %d lags by %v, want run %d and 0 to %v", step.name, got.run, lag, run, step.lag)
			}
		}
	})
}

func TestSendTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Raft{run: 1, began: time.Now()}
		time.Sleep(time.Minute)
		for _, tt := range []struct {
			name string
			sent reading
			want time.Time
		}{
			{"this run", reading{1, time.Second}, r.began.Add(time.Second)},
			{"the future", reading{1, time.Hour}, time.Now()},
			{"an earlier run", reading{3, time.Second}, time.Time{}},
			{"no run", reading{}, time.Time{}},
		} {
			request := &raft.AppendEntriesRequest{PrevLogEntry: 5, LeaderCommitIndex: 5}
			attachStamp(request, 9, tt.sent)
			if got, commit := r.sendTime(request), attachedCommit(request); !got.Equal(tt.want) || commit != 9 {
				t.Errorf("a time of %s: got commit %d at %v, want 9 at %v", tt.name, commit, got, tt.want)
			}
		}
	})
}

// Members of older releases neither send times nor can read them.
func TestNoTimesWithOlderReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Raft{run: 1, began: time.Now(), config: Config{Raft: &raft.Config{HeartbeatTimeout: time.Second}}}
		r.NoteReport("n1", time.Now(), raft.RPCHeader{Addr: []byte("node1.example.com:12000")})
		request := &raft.AppendEntriesRequest{PrevLogEntry: 5, LeaderCommitIndex: 9}
		attachCommit(request)
		r.Stamp("n1", request)
		if got := len(request.Leader); got != toldBytes { //nolint:staticcheck // deprecated, and still sent
			t.Errorf("the request has %d bytes attached, want %d", got, toldBytes)
		}
		for i, step := range []struct {
			gap   time.Duration
			dated bool
		}{
			{time.Minute, false}, {900 * time.Millisecond, false}, {100 * time.Millisecond, true}, {time.Second, true}, // a pause
			{1200 * time.Millisecond, false}, {1200 * time.Millisecond, true}, // slow syncs
			{time.Minute, false},
		} {
			time.Sleep(step.gap)
			if got := r.sendTime(request); step.dated && !got.Equal(time.Now()) || !step.dated && !got.IsZero() {
				t.Errorf("request %d counts as sent at %v; want its time of arrival: %t", i, got, step.dated)
			}
		}
	})
}
