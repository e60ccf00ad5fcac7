package archive

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// A task is a part of the archiver that fails independently of the others.
type task string

const (
	taskSegments task = "write to the archive"
	taskBases    task = "store a base or prune"
	taskLog      task = "read the cluster's log"
	taskReport   task = "report to the cluster"
)

// reportEvery is how often the archiver reports, and repeats an error in its log. Each report is a write.
const reportEvery = time.Minute

// status is what the archiver tells the cluster and its own log.
type status struct {
	log     *slog.Logger
	changed chan struct{} // asks for a report

	failedAt time.Time   // of the last failed verification; belongs to reportTo
	damaged  atomic.Bool // that verification still needs a base

	mu         sync.Mutex
	cluster    string
	report     api.Archive
	until      time.Time // of the newest segment in the store; zero before the first
	restorable bool      // that segment follows a base
	failures   map[task]string
	logged     map[task]time.Time
}

func newStatus(o Options) *status {
	seconds := func(d time.Duration) uint32 { return uint32((d + time.Second - 1) / time.Second) }
	return &status{
		log: o.Logger, changed: make(chan struct{}, 1), failures: map[task]string{}, logged: map[task]time.Time{},
		report: api.Archive{Name: o.Name, KeepSeconds: seconds(o.Keep), IntervalSeconds: seconds(o.Interval)},
	}
}

// begin notes a new run.
func (s *status) begin(cluster string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cluster != s.cluster {
		s.report.From, s.report.To, s.report.LastGap = time.Time{}, time.Time{}, time.Time{}
	}
	s.cluster, s.restorable = cluster, false
}

func (s *status) stored(until time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.until.IsZero() {
		signal(s.changed)
	}
	if s.until = until; s.restorable {
		s.report.To = until
	}
}

// surveyed notes the cluster's ranges, or nil if the newest segment cannot be restored.
func (s *status) surveyed(ranges []Range) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.restorable = len(ranges) > 0; !s.restorable {
		return
	}
	slices.SortFunc(ranges, func(a, b Range) int { return a.From.Compare(b.From) })
	s.report.From, s.report.To = ranges[0].From, s.until
	covered := ranges[0].To
	for _, r := range ranges[1:] {
		if r.From.After(covered) {
			s.report.LastGap = r.From
		}
		if r.To.After(covered) {
			covered = r.To
		}
	}
	signal(s.changed)
}

// note records the outcome of an attempt.
func (s *status) note(t task, err error) {
	s.mu.Lock()
	failed := s.failures[t] != ""
	repeat := err != nil && (!failed || time.Since(s.logged[t]) >= reportEvery)
	if s.failures[t] = ""; err != nil {
		s.failures[t] = "cannot " + string(t) + ": " + err.Error()
	}
	if repeat {
		s.logged[t] = time.Now()
	}
	s.mu.Unlock()
	switch {
	case repeat:
		s.log.Error("cannot "+string(t)+"; retrying", "error", err)
	case failed && err == nil:
		s.log.Info("can " + string(t) + " again")
	}
	if failed != (err != nil) && t != taskReport {
		signal(s.changed)
	}
}

// exit records why the archiver stops, for its last report.
func (s *status) exit(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.report.Error = "the archiver has exited: " + err.Error()
	}
}

// reportTo reports until ctx ends, and then once more.
func (s *status) reportTo(ctx context.Context, c Cluster) {
	for wait := reportEvery; ctx.Err() == nil; {
		select {
		case <-s.changed:
		case <-time.After(wait):
		case <-ctx.Done():
			continue
		}
		err := s.send(ctx, c)
		if wait = reportEvery; err != nil {
			wait = maxPause
		}
		if ctx.Err() == nil {
			s.note(taskReport, err)
		}
		if err == nil {
			s.checkVerification(ctx, c)
		}
		sleep(ctx, time.Second)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clusterGrace)
	defer cancel()
	_ = s.send(ctx, c) // the cluster notices the silence
}

// checkVerification asks for a base after each failed verification. Without one, nothing after a damaged
// object could be restored.
func (s *status) checkVerification(ctx context.Context, c Cluster) {
	archives, _ := c.Archives(ctx) // the next report asks again
	for _, a := range archives {
		if a.Name == s.report.Name && a.VerifyError != "" && a.Verified.After(s.failedAt) {
			s.log.Warn("taking a base, because a verification has failed", "error", a.VerifyError)
			s.failedAt = a.Verified
			s.damaged.Store(true)
		}
	}
}

func (s *status) send(ctx context.Context, c Cluster) error {
	s.mu.Lock()
	report, started := s.report, !s.until.IsZero()
	report.Error = cmp.Or(report.Error, s.failures[taskSegments], s.failures[taskBases], s.failures[taskLog])
	s.mu.Unlock()
	if !started { // the cluster would keep warning of a mistyped URL
		return nil
	}
	return c.ReportArchive(ctx, report)
}
