package archive

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/tick"
)

// A task is a part of the archiver that fails independently of the others.
type task string

const (
	taskSegments task = "write to the archive"
	taskBases    task = "store a base"
	taskSurvey   task = "check or prune the archive"
	taskLog      task = "read the cluster's log"
	taskReport   task = "report to the cluster"
)

// reportEvery is how often the archiver reports, and repeats an error in its log. Each report is a write.
const reportEvery = time.Minute

// status is what the archiver tells the cluster and its own log.
type status struct {
	log     *slog.Logger
	changed chan struct{} // asks for a report
	sending chan struct{} // full during a report, so that an older one cannot follow a newer one

	verifiedAt time.Time    // of the last verification; belongs to reportTo
	verified   atomic.Bool  // that verification, which may have found or accepted a loss, still needs a survey
	damaged    atomic.Bool  // it has failed, and still needs a base
	agreed     atomic.Int64 // the time of the last listing of which the cluster lacked nothing

	mu         sync.Mutex
	cluster    string
	report     api.Archive
	until      time.Time // of the newest segment in the store; zero before the first
	restorable bool      // that segment follows a base
	refused    bool      // the start was refused, and the cluster monitors the archive
	cleared    bool      // the cluster holds no earlier cluster without a timeline
	loss       string
	failures   map[task]string
	logged     map[task]time.Time
}

func newStatus(o Options) *status {
	return &status{
		log: o.Logger, changed: make(chan struct{}, 1), sending: make(chan struct{}, 1),
		failures: map[task]string{}, logged: map[task]time.Time{},
		report: api.Archive{Name: o.Name},
	}
}

func (s *status) configure(with settings, refused bool) {
	seconds := func(d time.Duration) uint32 { return uint32((d + time.Second - 1) / time.Second) }
	s.mu.Lock()
	defer s.mu.Unlock()
	s.report.KeepSeconds, s.report.IntervalSeconds, s.refused = seconds(with.keep), seconds(with.interval), refused
}

// setLoss notes which restore points are missing, or nil.
func (s *status) setLoss(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.loss = ""; err != nil {
		s.loss = err.Error()
	}
}

// begin notes a new run. What the cluster is known to lack stays in the reports until the first survey.
func (s *status) begin(cluster string, lacking api.EarlierCluster) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cluster != s.cluster {
		s.report.From, s.report.To, s.report.LastGap = time.Time{}, time.Time{}, time.Time{}
	}
	lacking.KeptRevision = 0
	s.cluster, s.restorable, s.report.Earlier, s.cleared = cluster, false, lacking, lacking.Timeline != ""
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

// surveyed notes the cluster's ranges, and whether the newest segment is in one.
func (s *status) surveyed(ranges []Range, restorable bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.restorable = restorable
	s.setRanges(ranges)
}

// pruned notes the ranges that a pruning between surveys leaves.
func (s *status) pruned(ranges []Range) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setRanges(ranges)
}

func (s *status) setRanges(ranges []Range) {
	if len(ranges) == 0 {
		return
	}
	slices.SortFunc(ranges, func(a, b Range) int { return a.From.Compare(b.From) })
	covered := ranges[0].To
	for _, r := range ranges[1:] {
		if r.From.After(covered) && time.Until(r.From) < reportEvery { // a leap into the future is no gap yet
			s.report.LastGap = r.From
		}
		if r.To.After(covered) {
			covered = r.To
		}
	}
	if s.report.From, s.report.To = ranges[0].From, covered; s.restorable {
		s.report.To = s.until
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
		tick.Sleep(ctx, time.Second)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clusterGrace)
	defer cancel()
	_ = s.send(ctx, c) // the cluster notices the silence
}

// checkVerification asks for a survey after each verification, and for a base if it has failed. Without one,
// nothing after a damaged object could be restored. It withdraws a failure that a later survey has disproved.
func (s *status) checkVerification(ctx context.Context, c Cluster) {
	archives, _ := c.Archives(ctx) // the next report asks again
	for _, a := range archives {
		if a.Name != s.report.Name {
			continue
		}
		// Otherwise keyval doctor would advise a restore until the next verification.
		if strings.HasPrefix(a.VerifyError, lackingText) && a.Verified.UnixMilli() < s.agreed.Load() {
			a.VerifyError = ""
			_ = c.ReportArchive(ctx, api.Archive{Name: a.Name, Verified: a.Verified}) // the next report tries again
		}
		if a.Verified.Equal(s.verifiedAt) {
			continue
		}
		s.verifiedAt = a.Verified
		if s.verified.Store(true); a.VerifyError != "" {
			s.log.Warn("taking a base, because a verification has failed", "error", a.VerifyError)
			s.damaged.Store(true)
		}
	}
}

func (s *status) send(ctx context.Context, c Cluster) error {
	select {
	case s.sending <- struct{}{}:
		defer func() { <-s.sending }()
	case <-ctx.Done():
		return ctx.Err()
	}
	s.mu.Lock()
	report, started, cleared := s.report, s.refused || !s.until.IsZero(), s.cleared
	failure := cmp.Or(report.Error, s.failures[taskSegments], s.failures[taskBases], s.failures[taskSurvey], s.failures[taskLog])
	if report.Error = cmp.Or(s.loss, failure); s.loss != "" && failure != "" {
		report.Error += "; " + failure
	}
	s.mu.Unlock()
	if !started { // the cluster would keep warning of a mistyped URL
		return nil
	}
	// The members keep a predecessor that an earlier release has reported, unless a report names none.
	if !cleared && report.Earlier.Timeline != "" {
		without := report
		without.Earlier = api.EarlierCluster{}
		if err := sendReport(ctx, c, without); err != nil {
			return err
		}
		s.mu.Lock()
		s.cleared = true
		s.mu.Unlock()
	}
	return sendReport(ctx, c, report)
}
