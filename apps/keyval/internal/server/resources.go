package server

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/sizing"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/space"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/storage/bytesize"
)

const (
	// defaultRequestMemory limits in-flight request and response bodies, in bytes.
	defaultRequestMemory = 128 << 20
	// Under a memory limit, they get at most 1/memoryShare of it.
	memoryShare = 8

	defaultMaxWatches = 300_000
	// Watches get at most 1/watchShare of the memory, or unknownWatchMemory bytes if that is unknown.
	watchShare         = 4
	unknownWatchMemory = 1 << 30

	// A quarter of the open file limit, plus filesKept, is reserved for the log, snapshots and
	// peers.
	filesKept = 64
)

// resources are the limits that the environment puts on the process.
type resources struct {
	memory int64  // for in-flight request and response bodies
	conns  int    // HTTP connections
	total  uint64 // memory of the process; 0 if unknown
}

// findResources determines the limits.
func findResources(log *slog.Logger) resources {
	total := sizing.Budget()
	log.Debug("found the memory limit", "limit_bytes", total)
	return resources{memory: min(defaultRequestMemory, cmp.Or(int64(total), math.MaxInt64)/memoryShare), conns: connsWithin(sizing.OpenFiles()), total: total}
}

func (r resources) watchMemory() int64 {
	return cmp.Or(int64(r.total/watchShare), unknownWatchMemory)
}

// connsWithin returns how many HTTP connections fit within a limit on open files.
func connsWithin(files uint64) int {
	files = min(files, math.MaxInt32)
	return int(max(files/4*3, filesKept+files/8) - filesKept)
}

const (
	usageInterval = 5 * time.Second

	// warnPercent is the percentage of a limit at which a warning is logged.
	warnPercent = 90
)

// diskUse caches the sizes of the log and the snapshots. Measuring them walks their directories, so
// it is done once per interval and not for each request.
type diskUse struct {
	log, snapshots, etcd, setAside atomic.Uint64
	free                           atomic.Pointer[uint64] // nil if unknown
	newest                         atomic.Pointer[newestSnapshot]
}

func (u *diskUse) measure(d *datadir.Dir) {
	if d != nil {
		u.log.Store(sizeOf(d.LogDir()))
		u.snapshots.Store(sizeOf(d.SnapshotsDir()))
		u.etcd.Store(sizeOf(d.KeptEtcd()))
		u.setAside.Store(sizeOf(d.SetAsideDir()))
	}
}

// sizeOf returns 0 for an unreadable directory. The code that needs the directory reports the
// error.
func sizeOf(dir string) uint64 {
	if dir == "" {
		return 0
	}
	size, _ := files.Size(dir)
	return uint64(max(size, 0))
}

// usage returns the resource usage for GET /status.
func (s *server) usage() *api.Usage {
	state := s.node.Status()
	u := &api.Usage{
		StateBytes: state.StateBytes, QuotaBytes: state.QuotaBytes, HistoryBytes: state.HistoryBytes, JournalBytes: state.JournalBytes,
		HistoryLimitBytes: state.HistoryLimits.Bytes, HistoryLimitRevisions: state.HistoryLimits.Revisions, HistoryHeld: state.HistoryLimits.Held,
		LogBytes: s.disk.log.Load(), SnapshotBytes: s.disk.snapshots.Load(), EtcdBytes: s.disk.etcd.Load(), SetAsideBytes: s.disk.setAside.Load(),
		MemoryLimitBytes: state.MemoryBytes, OpenFiles: filesInUse(), Requests: s.requests.recent(s.countRequests(state)),
	}
	if ceiling := sizing.OpenFiles(); ceiling < math.MaxInt32 {
		u.OpenFilesLimit = ceiling
	}
	if d := s.id.Dir; d != nil {
		u.FreeBytes = datadir.Free(d.LogDir())
		if free := datadir.Free(d.SnapshotsDir()); free != nil && (u.FreeBytes == nil || *free < *u.FreeBytes) {
			u.FreeBytes = free
		}
	}
	outlook := s.space.Outlook(u.StateBytes, u.QuotaBytes)
	u.QuotaFullSeconds, u.Prefixes = int64(outlook.FullIn/time.Second), outlook.Warnings
	if vanished := s.identity.DirWarning(); vanished != nil {
		u.WarningDetails = append(u.WarningDetails, *vanished)
	}
	u.WarningDetails = slices.Concat(u.WarningDetails, s.identity.ClaimWarning(state.Revision), shortages(u), historyShortage(&state, s.limits.total))
	for _, w := range u.WarningDetails {
		u.Warnings = append(u.Warnings, w.String())
	}
	return u
}

// historyShortage returns a warning if the history that is held for a compacting client is about to exceed
// this node's memory, because the leader has more. A history that has reached its limit is normal.
func historyShortage(s *node.Status, memory uint64) []api.Warning {
	l, room := s.HistoryLimits, node.HistoryCapacity(memory, s.StateBytes+s.JournalBytes)
	budget := min(l.Budget, cmp.Or(l.Cap, l.Budget))
	margin := memory / 20 // for the leader's delay
	if memory == 0 || budget <= room+margin || s.HistoryBytes < room/100*warnPercent {
		return nil
	}
	return []api.Warning{{
		Code:    api.WarningHistory,
		Message: fmt.Sprintf("the history may grow to %s, but this node's %s of memory have room for %s", sizeText(l.Bytes), sizeText(memory), sizeText(room)),
		Remedy:  "give it as much memory as the leader, or set history_bytes with keyval settings",
	}}
}

// requestCounts holds the node's request counters at one time.
type requestCounts struct {
	at                         time.Time
	total, failed, rateLimited uint64
	leader                     string
	term                       uint64
}

func (s *server) countRequests(state node.Status) requestCounts {
	c := requestCounts{at: time.Now(), term: state.Term}
	if state.Leader != nil {
		c.leader = state.Leader.ID
	}
	c.total, c.failed = s.counts.DataRequests()
	c.rateLimited = s.activity().RateLimited
	return c
}

// requestWindow keeps the last two samples of the request counters, so that recent counts cover
// between one and two sampling intervals at no cost to requests.
type requestWindow struct {
	mu           sync.Mutex
	older, newer requestCounts
}

func (w *requestWindow) advance(now requestCounts) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.older, w.newer = w.newer, now; w.older.at.IsZero() {
		w.older = now
	}
}

// recent returns the counts between the older sample and now, or nil if there is no such sample.
func (w *requestWindow) recent(now requestCounts) *api.RecentRequests {
	w.mu.Lock()
	defer w.mu.Unlock()
	from := w.older
	if from.at.IsZero() || now.at.Before(from.at) {
		return nil
	}
	since := func(now, before uint64) uint64 { return max(now, before) - before }
	changed := func(c requestCounts) bool { return c.leader != now.leader || c.term != now.term }
	failed := since(now.failed, from.failed) // an operation can fail before it is counted
	return &api.RecentRequests{
		Seconds: int64(math.Ceil(now.at.Sub(from.at).Seconds())),
		Total:   max(since(now.total, from.total), failed), Failed: failed, RateLimited: since(now.rateLimited, from.rateLimited),
		LeaderChanged: changed(from) || changed(w.newer),
	}
}

// shortages returns a warning for each resource that is running low.
func shortages(u *api.Usage) (short []api.Warning) {
	warn := func(code, remedy, format string, args ...any) {
		short = append(short, api.Warning{Code: code, Message: fmt.Sprintf(format, args...), Remedy: remedy})
	}
	var forecast string
	if in := time.Duration(u.QuotaFullSeconds) * time.Second; in > 0 && in < space.Horizon {
		forecast = fmt.Sprintf(", and at this rate it is full in %v", in)
	}
	remedy := "delete keys"
	if slices.ContainsFunc(u.Prefixes, func(w api.PrefixWarning) bool { return w.Kind == api.PrefixCause && w.Other == fsm.LeaseGroup }) {
		remedy = "revoke leases"
	}
	remedy += ", or raise quota_bytes with keyval settings"
	switch used := 100 * float64(u.StateBytes) / float64(u.QuotaBytes); {
	case u.QuotaBytes == 0 || used < warnPercent && forecast == "":
	case used >= 99.9:
		warn(api.WarningQuota, "writes that add data are refused; "+remedy, "the quota of %s is used up", sizeText(u.QuotaBytes))
	default:
		warn(api.WarningQuota, remedy, "%.0f %% of the quota of %s is used%s", used, sizeText(u.QuotaBytes), forecast)
	}
	if needed := datadir.SpaceNeeded(u.SnapshotBytes); u.FreeBytes != nil && *u.FreeBytes < needed {
		warn(api.WarningDisk, "free some space, because a node stops when its disk is full",
			"the disk of the data directory has %s left, but the log and the next snapshot may need %s", sizeText(*u.FreeBytes), sizeText(needed))
	}
	if u.OpenFilesLimit > 0 && u.OpenFiles >= u.OpenFilesLimit*warnPercent/100 {
		warn(api.WarningFiles, "raise the limit (LimitNOFILE, ulimit -n)", "%d of %d files are open, including connections", u.OpenFiles, u.OpenFilesLimit)
	}
	return short
}

func sizeText(n uint64) string { return bytesize.Format(int64(min(n, math.MaxInt64))) }

// watchUsage samples the metrics of the timeline. It logs once when a resource runs low, and once
// when it recovers.
func (s *server) watchUsage(ctx context.Context) {
	var known map[string]api.Warning
	var recorded map[api.PrefixWarning]bool
	quota := quotaCheck{log: s.log, memory: sizing.Limit()}
	tick := time.NewTicker(usageInterval)
	defer tick.Stop()
	for {
		s.disk.measure(s.id.Dir)
		s.checkSnapshots()
		s.requests.advance(s.countRequests(s.node.Status()))
		usage, now := s.usage(), make(map[string]api.Warning)
		for _, w := range usage.WarningDetails {
			if w.Code != api.WarningDataDirectory { // logged when it is found
				now[w.Code] = w
			}
		}
		s.sampleTimeline(usage)
		if s.node.CaughtUp() { // until then, the quota may be an earlier one
			quota.check(usage.QuotaBytes)
		}
		recorded = s.recordSpace(usage, now[api.WarningQuota].Message, recorded)
		for what, why := range now {
			switch {
			case known[what].Code != "":
			case what == api.WarningClaimed:
				s.log.Error(why.Message, "remedy", why.Remedy)
			default:
				s.log.Warn("a resource is running low", "what", what, "reason", why.String())
			}
		}
		for what := range known {
			if now[what].Code == "" && what != api.WarningClaimed {
				s.log.Info("a resource is no longer low", "what", what)
			}
		}
		known = now
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// quotaCheck warns once about each quota that does not fit in the node's memory. Such a node may be
// killed before the quota refuses a write.
type quotaCheck struct {
	log     *slog.Logger
	memory  uint64 // 0 if unknown
	checked uint64 // the last quota
}

func (c *quotaCheck) check(quota uint64) {
	if quota != c.checked && !sizing.Fits(quota, c.memory) {
		c.log.Warn("the quota does not fit in this node's memory: "+sizing.Remedy(c.memory),
			"quota", sizeText(quota), "memory", sizeText(c.memory))
	}
	c.checked = quota
}

// recordSpace adds the warnings about space to the leader's timeline and log, unless they were there at
// the last call, which returned known. Quota is the message about the cluster's quota, or empty.
func (s *server) recordSpace(u *api.Usage, quota string, known map[api.PrefixWarning]bool) map[api.PrefixWarning]bool {
	if status := s.node.Status(); status.State != "leader" {
		return nil
	}
	now := make(map[api.PrefixWarning]bool)
	record := func(w api.PrefixWarning, message string) {
		cause := w
		if w.Message = ""; !known[w] && !now[w] {
			s.timeline.SpaceWarning(cause, message)
			s.log.Warn("space is running out", "reason", message)
		}
		now[w] = true
	}
	cause := api.PrefixWarning{Kind: api.PrefixCause}
	for _, w := range u.Prefixes {
		if w.Kind == api.PrefixFull {
			record(w, w.String())
		} else if quota != "" {
			cause, quota = w, quota+"; "+w.String()
		}
	}
	if quota != "" {
		record(cause, quota)
	}
	return now
}
