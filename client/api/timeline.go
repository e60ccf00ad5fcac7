package api

import (
	"net/url"
	"strconv"
	"time"
)

// TimelineQuery holds the parameters of GET /timeline. Zero fields take the defaults.
type TimelineQuery struct {
	// Since and Until are the period: since and until, in RFC 3339 or Unix seconds. By default it
	// ends now, and begins an hour before its end.
	Since, Until time.Time
	// StepSeconds is the least length of a [Point], up to 86400: step. It is rounded up to a
	// multiple of 10.
	StepSeconds int
	// Points is the most steps that the period is divided into, up to 2000 and by default 360:
	// points. A period that begins within a step has one more.
	Points int
	// Limit is the most events, up to 10000 and by default 1000: limit. The newest are kept, but a
	// kind with more than 100 events loses its oldest first.
	Limit int
	// Local asks for one node's records as the input of merging: local. They have no outages, no
	// combined points and no limit, and include some events around the period.
	Local bool
}

// Encode returns q as the query of a URL.
func (q TimelineQuery) Encode() string {
	v := url.Values{}
	for name, t := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !t.IsZero() {
			v.Set(name, t.UTC().Format(time.RFC3339Nano)) //nolint:forbidigo // a calendar time that is shown or recorded, not a timeout
		}
	}
	for name, n := range map[string]int{"step": q.StepSeconds, "points": q.Points, "limit": q.Limit} {
		if n != 0 {
			v.Set(name, strconv.Itoa(n))
		}
	}
	if q.Local {
		v.Set("local", "true")
	}
	return v.Encode()
}

// Timeline is the response to GET /timeline: what happened in a cluster during a period, as its
// members recorded it. The node that is asked collects and merges their records. It needs no
// leader, and responds within a few seconds even if members do not.
//
// [TimelineQuery] has the parameters.
//
// Times are by the clock of the member that recorded them. Members keep figures for a day, and
// their last 5000 events however old they are.
type Timeline struct {
	// NodeID is the node that collected the timeline, and At is the time on its clock.
	NodeID string    `json:"node_id"`
	At     time.Time `json:"at"`
	// Since and Until are the period.
	Since time.Time `json:"since"`
	Until time.Time `json:"until"`
	// StepSeconds is the length of each [Point].
	StepSeconds int64 `json:"step_seconds"`

	// Outages lists the times without a running leader that overlap the period, oldest first.
	Outages []Outage `json:"outages"`
	// Events lists the events that overlap the period, oldest first. An event that several
	// members saw appears once.
	Events []TimelineEvent `json:"events"`
	// OmittedEvents is the number of older events that the limit left out.
	OmittedEvents int `json:"omitted_events,omitempty"`

	// Points combines the figures of the members that answered. Counts are sums, percentiles
	// cover all writes, and each other figure is that of the worst member.
	Points []Point `json:"points"`
	// Total is like a point that covers the whole period. It is nil if there are no Points.
	Total *Point `json:"total,omitempty"`
	// Members has the current members, in the order of GET /cluster.
	Members []MemberTimeline `json:"members"`

	// Hidden names what the client lacks the rights to see: [HiddenMetrics], [HiddenAccess] or
	// both.
	Hidden []string `json:"hidden,omitempty"`
}

// Parts of a [Timeline] that need more than a login.
const (
	// HiddenMetrics means that all points are left out. They need the right metrics.
	HiddenMetrics = "figures"
	// HiddenAccess means that events about users and roles, and the users who caused other
	// events, are left out. They need the role root, and a node whose rules are current.
	HiddenAccess = "access"
)

// MemberTimeline is one member's part of a [Timeline].
type MemberTimeline struct {
	ID string `json:"id"`
	// Error is why the member's records are missing, or empty. What the others saw of the member
	// is still among the events.
	Error string `json:"error,omitempty"`
	// Warning is why the member cannot save its records, or empty. It still has them in memory.
	Warning string `json:"warning,omitempty"`
	// Leader is the leader that the member knows now, or empty.
	Leader string `json:"leader,omitempty"`
	// Begins is the time of the oldest event that the member has; zero if it did not answer.
	Begins time.Time `json:"begins,omitzero"`
	// Points are the member's figures, oldest first. A step in which the member was not running
	// has no point: a chart should show a gap there.
	Points []Point `json:"points"`
}

// Point holds the figures of one step. HTTP, streams and etcd's API all count.
type Point struct {
	// At is the start of the step: a multiple of the step's length in Unix time.
	At time.Time `json:"at"`
	// Seconds is how much of the step was measured. Divide a count by it to get a rate.
	Seconds float64 `json:"seconds"`

	// Writes counts the puts, deletes, transactions and reverts that the member committed as the leader.
	Writes uint64 `json:"writes"`
	// Incomplete marks a point of the cluster that lacks the records of a member that led during the
	// step. There may have been more writes than it counts.
	Incomplete bool `json:"incomplete,omitempty"`
	// Refused counts the writes that the member turned away because the cluster could not take
	// them: no leader, overload, a rate limit, a full quota. They were not applied.
	// Failed counts those that ended with an unknown outcome or an internal error. Both count
	// each attempt, on the member that the client was connected to.
	Refused uint64 `json:"refused"`
	Failed  uint64 `json:"failed"`
	// P50MS and P99MS are percentiles of the time from proposing a write to applying it, in
	// milliseconds, estimated from a histogram. They are absent if there were no writes.
	P50MS float64 `json:"p50_ms,omitempty"`
	P99MS float64 `json:"p99_ms,omitempty"`
	// Latencies is that histogram, for merging. It is set only with local=true.
	Latencies []uint64 `json:"latencies,omitempty"`

	// LagEntries is the most committed log entries that the member had yet to apply or, on the
	// leader, that the slowest member lacked.
	LagEntries uint64 `json:"lag_entries"`
	// DiskBytes is the largest size of the log and the snapshots, and FreeBytes the least free
	// disk space; absent if unknown.
	DiskBytes uint64  `json:"disk_bytes"`
	FreeBytes *uint64 `json:"free_bytes,omitempty"`
	// MemoryBytes is the most memory that the process used.
	MemoryBytes uint64 `json:"memory_bytes"`
	// Revision is the store revision at the end of the step.
	Revision uint64 `json:"revision"`
}

// TimelineEvent is something that happened in a cluster. It never contains values or secrets, and
// of keys only prefixes that the user may read.
type TimelineEvent struct {
	// At is when it happened or began. Until is when it ended, for an event that lasts.
	At    time.Time `json:"at"`
	Until time.Time `json:"until,omitzero"`
	// Kind is stable and meant for programs. Later releases may add kinds.
	Kind string `json:"kind"`
	// Severity is "critical", "warning" or "note".
	Severity string `json:"severity"`
	// Node is the member that the event is about, or empty for the whole cluster.
	Node string `json:"node,omitempty"`
	// Message is one line for display, without the time. It may change between releases, and
	// may contain names that users chose.
	Message string `json:"message"`
	// SeenBy lists the members that recorded the event.
	SeenBy []string `json:"seen_by"`
	// ID identifies the event. It is opaque.
	ID string `json:"id,omitempty"`

	// User is who caused the event, if known.
	User string `json:"user,omitempty"`
	// Subject is the setting, user, role, port or prefix that changed. It is "drained" if a member
	// was drained or undrained.
	Subject string `json:"subject,omitempty"`
	// Old and New are the values of a setting, or "on" and "off".
	Old string `json:"old,omitempty"`
	New string `json:"new,omitempty"`
	// Reason is the problem code of refused or failed writes, and Count their number. For
	// [KindSpaceShort], Reason is "cluster" if Message tells of no prefix, and otherwise "prefix".
	// For [KindLeaderLost], it is "removed" if the leader was removed from the cluster.
	Reason string `json:"reason,omitempty"`
	Count  uint64 `json:"count,omitempty"`
	// Term is the Raft term of an election.
	Term uint64 `json:"term,omitempty"`
}

// Kinds of a [TimelineEvent].
const (
	KindLeaderElected = "leader_elected" // Node leads from Term on
	KindLeaderLost    = "leader_lost"    // the members in SeenBy lost Node as their leader
	KindMemberSilent  = "member_silent"  // the members in SeenBy cannot reach Node
	KindMemberBack    = "member_back"    // Node is reachable again

	KindNodeStarted = "node_started"
	KindNodeStopped = "node_stopped" // on request, or with the error in Message
	KindNodeCrashed = "node_crashed" // Node crashed or was killed, shortly after At
	KindNodePaused  = "node_paused"  // the process did not run from At to Until
	KindClockJumped = "clock_jumped"

	KindMemberJoined  = "member_joined"
	KindMemberChanged = "member_changed" // its vote, address or release, or whether it is drained
	KindMemberRemoved = "member_removed"

	KindSettingChanged = "setting_changed"
	KindUserChanged    = "user_changed"
	KindRoleChanged    = "role_changed"
	KindAccessChanged  = "access_changed" // access control was turned on or off
	KindCertificate    = "certificate"    // a certificate, the authority or encryption changed

	KindSyncFailed    = "sync_failed"    // a write to the log failed or hung, and Node stopped
	KindSyncSlow      = "sync_slow"      // Count writes to the log took a second or more
	KindLeaderYielded = "leader_yielded" // Node gave up leadership because of its disk or its network
	KindWritesRefused = "writes_refused" // see [Point.Refused]
	KindWritesFailed  = "writes_failed"  // see [Point.Failed]

	KindQuotaChanged = "quota_changed" // that of the prefix in Subject
	KindSpaceShort   = "space_short"   // the cluster's quota is running out, or the prefix in Subject is full or the cause

	KindBackup            = "backup"
	KindRestore           = "restore"            // of a backup, or the recovery of the cluster from Node
	KindSnapshotInstalled = "snapshot_installed" // Node caught up from the leader's snapshot
)

// Outage is a time in which no member that answered knew of a leader, or the leader did not run,
// so that writes were unavailable. It is derived from the events.
// An orderly leadership transfer is no outage.
type Outage struct {
	// Since is when the last leader was last heard from. Until is when the next was elected or
	// the same one resumed, or zero if there is none yet.
	Since time.Time `json:"since"`
	Until time.Time `json:"until,omitzero"`
	// AtMost means that the outage may have been shorter, because records are missing.
	AtMost bool `json:"at_most,omitempty"`
	// Nodes lists the members that were down or silent.
	Nodes []string `json:"nodes"`
	// Leader is the member that led afterwards, or empty.
	Leader string `json:"leader,omitempty"`
	// Refused and Failed count the writes that clients lost, as in [Point]. They lack requests
	// to members that were down.
	Refused uint64 `json:"refused"`
	Failed  uint64 `json:"failed"`
	// Message tells the cause, the duration and the effect on clients in a few sentences.
	Message string `json:"message"`
}
