package doctor

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/moment"
	"github.com/forkbikash/keyval/apps/keyval/internal/observe/space"
	"github.com/forkbikash/keyval/client/api"
)

const (
	// maxJoinTime is how long a node may take to catch up before it votes.
	maxJoinTime = 10 * time.Minute
	// maxLag exceeds the number of entries that a busy leader commits during an examination.
	maxLag = 10_000
	// maxClockSkew exceeds the skew between machines that run a time service.
	maxClockSkew = time.Second
)

// Diagnose adds the cluster's problems to r.
func (x *Examination) Diagnose(r *Report) {
	r.ClusterID = x.clusterID()
	for _, m := range x.Members {
		r.Members = append(r.Members, m.ID)
		r.Unknown = append(r.Unknown, m.Unknown...)
		if m.Err != nil {
			x.judgeResponse(r, m)
		}
		if m.Status != nil {
			x.judgeContact(r, m)
			m.judge(r)
		}
	}
	x.judgeForeign(r)
	x.judgeQuota(r)
	x.judgeFormat(r)
	x.judgeBuilds(r)
	if x.Cluster.ClusterID != "" {
		x.judgeQuorum(r)
	}
	x.judgeArchives(r)
	if x.Cluster.ClusterID == "" {
		return // no node reported the membership
	}
	x.judgeForeignLeader(r)
	x.judgeRoles(r)
	x.judgeAnnouncements(r)
	x.judgeReach(r, httpPort)
	x.judgeReach(r, raftPort)
	x.blameTransports(r)
	x.judgeFailures(r)
	x.judgeClocks(r)
	x.judgeHistoryTime(r)
	x.judgeDifferences(r)
	x.judgeSnapshots(r)
	if slices.ContainsFunc(x.Members, func(m *Member) bool { return m.Diagnostics != nil && m.Diagnostics.CompactedReadable }) {
		r.add("compacted-readable", "", "users can read the old and deleted values of their keys, even after a compaction")
	}
}

// member returns the member with the given ID, or nil.
func (x *Examination) member(id string) *Member {
	if i := slices.IndexFunc(x.Members, func(m *Member) bool { return m.ID == id }); i >= 0 {
		return x.Members[i]
	}
	return nil
}

// leader returns the member that reports being the leader in the newest term, or nil.
func (x *Examination) leader() (leader *Member) {
	for _, m := range x.Members {
		if m.Status != nil && m.Status.Node.State == "leader" && (leader == nil || m.Status.Term > leader.Status.Term) {
			leader = m
		}
	}
	return leader
}

// judgeForeignLeader reports the members that follow a nonmember in the leader's term. A term has only
// one leader, so the other is that of another cluster.
func (x *Examination) judgeForeignLeader(r *Report) {
	leader := x.leader()
	if leader == nil {
		return
	}
	for _, m := range filter(x.Members, func(m *Member) bool { return m.Status != nil && m.Status.Leader != nil }) {
		if id := m.Status.Leader.ID; id != "" && m.Status.Term == leader.Status.Term && x.member(id) == nil {
			r.add("state", m.ID, "follows the nonmember %s although %s leads term %d, so it may hold another cluster's data", id, leader.ID, m.Status.Term)
		}
	}
}

// judgeQuota reports on the quota, which applies to the whole cluster, as the most current member of
// the newest release sees it.
func (x *Examination) judgeQuota(r *Report) {
	var newest *api.Status
	for _, m := range x.Members {
		if s := m.Status; s != nil && s.Usage != nil && (newest == nil || cmp.Or(cmp.Compare(s.CommandVersion, newest.CommandVersion), cmp.Compare(s.AppliedIndex, newest.AppliedIndex)) > 0) {
			newest = s
		}
	}
	if newest == nil {
		return
	}
	u, before := newest.Usage, len(r.Findings)
	if u.QuotaBytes > 0 && float64(u.StateBytes) >= 0.999*float64(u.QuotaBytes) {
		r.add("quota-full", "", "the quota of %s is used up", size(u.QuotaBytes))
	} else if w, ok := findWarning(u.WarningDetails, api.WarningQuota, ""); ok {
		r.warn("shortage", "", w)
	}
	if i := slices.IndexFunc(u.Prefixes, func(w api.PrefixWarning) bool { return w.Kind == api.PrefixCause }); i >= 0 && len(r.Findings) > before {
		r.last().Message += "; " + u.Prefixes[i].String()
		r.last().Remedy = "see keyval usage; delete keys, limit that prefix with keyval quota set, or raise the quota with keyval settings quota_bytes=SIZE"
		if u.Prefixes[i].Other != "" { // only leases can be such a cause
			r.last().Remedy = "see keyval lease list; stop the program that leaks leases and revoke them, or raise the quota with keyval settings quota_bytes=SIZE"
		}
	}
	for _, w := range u.Prefixes {
		if w.Kind == api.PrefixFull {
			r.add("prefix-full", "", "%s", w)
			r.last().Remedy = cmp.Or(shareRemedy(w), r.last().Remedy)
		}
	}
}

// shareRemedy returns the remedy for a group that has filled its share of the cluster's quota, or ""
// if w is about a prefix's own quota.
func shareRemedy(w api.PrefixWarning) string {
	const raise = ", or raise the cluster's quota with keyval settings quota_bytes=SIZE"
	switch {
	case w.Other == space.LeaseShare:
		return "see keyval lease list; stop the program that leaks leases and revoke them" + raise
	case w.Share:
		return "see keyval usage; delete what has piled up and stop its source" + raise
	}
	return ""
}

// judgeBuilds reports the members' warnings about their programs. One that all have is reported once, for
// the cluster.
func (x *Examination) judgeBuilds(r *Report) {
	reporting := filter(x.Members, func(m *Member) bool { return m.Diagnostics != nil })
	for i, m := range reporting {
		for _, w := range m.Diagnostics.BuildWarnings {
			code := "backend"
			if w.Code == api.WarningRaftVersion {
				code = "raft-version"
			}
			sharing := filter(reporting, func(m *Member) bool { return slices.Contains(m.Diagnostics.BuildWarnings, w) })
			if len(sharing) < len(x.Members) {
				r.warn(code, m.ID, w)
			} else if i == 0 {
				r.warn(code, "", w)
			}
		}
	}
}

// archiveConditions has the condition of each warning about an archive.
var archiveConditions = map[string]string{
	api.WarningArchiveBehind: "archive-behind", api.WarningArchiveFailing: "archive-failing",
	api.WarningArchiveGap: "archive-gap", api.WarningArchiveUnverified: "archive-unverified",
	api.WarningArchiveNewer: "archive-newer",
}

// judgeArchives asks the most current member, because an archive looks old to one that lags.
func (x *Examination) judgeArchives(r *Report) {
	var applied uint64
	for _, m := range x.Members {
		if s := m.Status; s != nil && s.AppliedIndex > applied {
			applied, r.Archives = s.AppliedIndex, s.Archives
		}
	}
	if !x.hasLeader() || has(r.Findings, "no-leader") { // no report can commit, so the archive may even be ahead
		r.Archives = slices.Clone(r.Archives)
		for i, a := range r.Archives {
			r.Archives[i].Warnings = filter(a.Warnings, func(w api.Warning) bool { return w.Code != api.WarningArchiveBehind })
		}
	}
	for _, a := range r.Archives {
		for _, w := range a.Warnings {
			r.warn(cmp.Or(archiveConditions[w.Code], "archive-failing"), "", w)
		}
	}
}

func findWarning(all []api.Warning, code, member string) (w api.Warning, found bool) {
	if i := slices.IndexFunc(all, func(w api.Warning) bool { return w.Code == code && w.Member == member }); i >= 0 {
		return all[i], true
	}
	return w, false
}

// judgeFailures reports members that fail many requests. A missing leader or a full quota makes
// healthy members fail requests too, and is reported instead.
func (x *Examination) judgeFailures(r *Report) {
	if has(r.Findings, "no-leader") || has(r.Findings, "quota-full") || has(r.Findings, "prefix-full") {
		return
	}
	for _, m := range x.Members {
		recent := m.recent()
		if m.vanished() == "" && recent.Failed >= minRefusals && recent.Failed >= recent.Total/10 && m.Status.CaughtUp && !recent.LeaderChanged {
			r.add("failing", m.ID, "%d of %d requests failed in the last %ds", recent.Failed, recent.Total, recent.Seconds)
		}
	}
}

func (x *Examination) judgeRoles(r *Report) {
	voters := 0
	for _, m := range x.Members {
		if m.Drained {
			r.add("drained", m.ID, "drained: leads only if no other member can")
		}
		if m.votes() {
			voters++
		} else {
			judgeJoining(r, m)
		}
	}
	switch {
	case voters == 1:
		r.add("one-voter", "", "the cluster has one voter")
	case voters == 2:
		r.add("two-voters", "", "the cluster has two voters and needs both")
		if i := slices.IndexFunc(x.Members, func(m *Member) bool { return m.Joining }); i >= 0 {
			r.last().Remedy = "wait until " + x.Members[i].ID + " has joined"
		}
	case voters%2 == 0:
		r.add("even-voters", "", "%d voters tolerate no more failures than %d", voters, voters-1)
	}
}

func judgeJoining(r *Report, m *Member) {
	if m.Status != nil && m.Joining && m.uptime() > maxJoinTime {
		r.add("joining", m.ID, "still joining after %v", m.uptime())
	}
}

// judgeAnnouncements reports the members that an installer has added and never started.
func (x *Examination) judgeAnnouncements(r *Report) {
	for _, w := range x.Cluster.WarningDetails {
		if w.Code == api.WarningAnnounced {
			r.warn("announced", "", w)
		}
	}
}

// reference returns the member whose clock the others are compared with: the leader, unless most
// clocks disagree with it.
func (x *Examination) reference() *Member {
	known := slices.DeleteFunc(slices.Clone(x.Members), func(m *Member) bool { return !m.clock.known })
	if len(known) == 0 {
		return nil
	}
	slices.SortStableFunc(known, func(a, b *Member) int { return cmp.Compare(a.clock.lower, b.clock.lower) })
	median := known[len(known)/2]
	if l := x.leader(); l != nil && l.clock.known && (len(known) < 3 || l.clock.ahead(median.clock).Abs() <= maxClockSkew) {
		return l
	}
	return median
}

func (x *Examination) judgeClocks(r *Report) {
	reference := x.reference()
	for _, m := range x.Members {
		if m != reference {
			judgeClock(r, m.ID, m.clock, reference)
		}
	}
}

func judgeClock(r *Report, nodeID string, c clock, reference *Member) {
	if reference == nil {
		return
	}
	switch ahead := c.ahead(reference.clock); {
	case ahead > maxClockSkew:
		r.add("clock", nodeID, "clock is %v ahead of %s", ahead.Round(100*time.Millisecond), reference.ID)
	case -ahead > maxClockSkew:
		r.add("clock", nodeID, "clock is %v behind %s", (-ahead).Round(100*time.Millisecond), reference.ID)
	}
}

// judgeHistoryTime reports a history that is ahead of every member's clock. While the clock that
// caused it is still wrong, judgeClocks reports that instead.
func (x *Examination) judgeHistoryTime(r *Report) {
	var history, fastest time.Time
	for _, m := range x.Members {
		if m.Status != nil && m.Status.HistoryTime.After(history) {
			history = m.Status.HistoryTime
		}
		if now := time.Now().Add(m.clock.upper); m.clock.known && now.After(fastest) {
			fastest = now
		}
	}
	if ahead := history.Sub(fastest); !fastest.IsZero() && ahead > maxClockSkew {
		r.add("history-ahead", "", "the history is %v ahead of the members' clocks: changes carry the time %s until then",
			ahead.Round(time.Second), moment.Format(history.Local()))
	}
}

// CheckLocalClock compares this machine's clock with the cluster's.
func (x *Examination) CheckLocalClock(r *Report) {
	judgeClock(r, ThisMachine, clock{known: true}, x.reference())
}

// judgeDifferences reports values that should be the same on all members but are not.
func (x *Examination) judgeDifferences(r *Report) {
	if values := x.differing(func(s *api.Status) string { return s.Version }); values != "" {
		r.add("versions", "", "members run different versions: %s", values)
	}
	timeout := func(s *api.Status) string {
		if s.HeartbeatTimeoutMS == 0 {
			return ""
		}
		return (time.Duration(s.HeartbeatTimeoutMS) * time.Millisecond).String()
	}
	if values := x.differing(timeout); values != "" {
		r.add("heartbeats", "", "heartbeat timeouts differ: %s", values)
	}
	for _, m := range x.Members {
		x.judgeLag(r, m)
	}
}

// lagOf returns the leader's warning that m is behind, and whether there is one.
func (x *Examination) lagOf(m *Member) (api.Warning, bool) {
	return findWarning(x.Cluster.WarningDetails, api.WarningBehind, m.ID)
}

// receivesSnapshot reports whether the leader is sending m a snapshot, behind which a probe of its Raft
// address waits.
func (x *Examination) receivesSnapshot(m *Member) bool {
	w, _ := x.lagOf(m)
	return w.Snapshot
}

// judgeLag reports a member that is behind or ahead. The leader knows only what the member has stored,
// not what it has applied.
func (x *Examination) judgeLag(r *Report, m *Member) {
	if m.ahead > 0 {
		r.add("ahead", m.ID, "has applied %d log entries that the leader has not committed", m.ahead)
	}
	if w, behind := x.lagOf(m); behind {
		w.Remedy = cmp.Or(w.Remedy, "wait for it, and stop no other member until then")
		r.warn("behind", m.ID, w)
		return
	}
	if leader := x.leader(); leader != nil && m.Status != nil && m.Status.AppliedIndex+maxLag < leader.Status.CommitIndex {
		r.add("behind", m.ID, "%d log entries behind the leader", leader.Status.CommitIndex-m.Status.AppliedIndex)
	}
}

// differing lists the distinct values and the members that have each, or returns "" if all agree.
// It ignores members that report no value.
func (x *Examination) differing(value func(*api.Status) string) string {
	var values []string
	ids := make(map[string][]string)
	for _, m := range x.Members {
		if m.Status == nil || value(m.Status) == "" {
			continue
		}
		v := value(m.Status)
		if ids[v] == nil {
			values = append(values, v)
		}
		ids[v] = append(ids[v], m.ID)
	}
	if len(values) < 2 {
		return ""
	}
	for i, v := range values {
		values[i] = fmt.Sprintf("%s (%s)", v, strings.Join(ids[v], ", "))
	}
	return strings.Join(values, " and ")
}

// A clock holds bounds on how far a node's clock is ahead of this machine's.
type clock struct {
	known        bool
	lower, upper time.Duration
}

// clockIn derives the node's clock from the timestamps in its diagnostics. The result is an
// interval because it is unknown how the round-trip time divides between request and response.
func clockIn(a *answer, d *api.Diagnostics) clock {
	return clock{true, d.AnsweredAt.Sub(a.received), d.ReceivedAt.Sub(a.sent)}
}

// clockOf derives the node's clock from the Date header of any response, which has a resolution of
// one second.
func clockOf(a *answer) clock {
	date, err := http.ParseTime(a.header.Get("Date"))
	if err != nil {
		return clock{}
	}
	return clock{true, date.Sub(a.received), date.Add(time.Second).Sub(a.sent)}
}

// ahead returns how far c is certainly ahead of other: negative if it is behind, and 0 if they may
// agree.
func (c clock) ahead(other clock) time.Duration {
	switch {
	case !c.known || !other.known:
		return 0
	case c.lower > other.upper:
		return c.lower - other.upper
	case other.lower > c.upper:
		return c.upper - other.lower
	}
	return 0
}
