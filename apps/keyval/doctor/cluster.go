package doctor

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

const (
	// maxSilence is the longest that the leader goes without contact with a healthy member.
	maxSilence = 10 * time.Second
	// maxJoinTime is how long a node may take to catch up before it votes.
	maxJoinTime = 10 * time.Minute
	// maxLag exceeds the number of entries that a busy leader commits during an examination.
	maxLag = 10_000
	// maxClockSkew exceeds the skew between machines that run a time service.
	maxClockSkew = time.Second
)

// Judge adds the cluster's problems to r.
func (x *Examination) Judge(r *Report) {
	r.ClusterID = x.Cluster.ClusterID
	for _, m := range x.Members {
		r.Members = append(r.Members, m.ID)
		r.Unknown = append(r.Unknown, m.Unknown...)
		x.judgeSilence(r, m)
		if m.Status != nil {
			m.judge(r)
		}
	}
	if x.Cluster.ClusterID == "" {
		return // no node reported the membership
	}
	x.judgeVoters(r)
	x.judgeReach(r)
	x.judgeClocks(r)
	x.judgeDifferences(r)
}

// heard reports whether the leader has had recent Raft contact with m.
func heard(m *Member) bool {
	return m.LastContactMS != nil && time.Duration(*m.LastContactMS)*time.Millisecond < maxSilence
}

func (x *Examination) judgeSilence(r *Report, m *Member) {
	switch {
	case m.Err != nil && isUnavailable(m.Err):
		r.add("not-ready", m.ID, "it is not serving yet: %s", why(m.Err))
	case m.Err != nil && heard(m):
		r.add("http-unreachable", m.ID, "%s is unreachable from here, although the leader is in contact with it: %s", m.URL, why(m.Err))
	case m.Err != nil:
		r.add("no-answer", m.ID, "it does not answer at %s: %s", m.URL, why(m.Err))
		if x.Cluster.ClusterID == "" {
			r.Findings[len(r.Findings)-1].Remedy = "start it, or specify running nodes with -endpoints"
		}
		if errors.As(m.Err, new(x509.UnknownAuthorityError)) {
			r.Findings[len(r.Findings)-1].Remedy = "log in with keyval login " + m.URL
		}
	case m.LastContactMS != nil && !heard(m):
		r.add("unheard", m.ID, "the leader has had no Raft contact with it for %v", (time.Duration(*m.LastContactMS) * time.Millisecond).Round(time.Second))
	}
}

// leader returns the member that reports being the leader, or nil.
func (x *Examination) leader() *Member {
	for _, m := range x.Members {
		if m.Status != nil && m.Status.Node.State == "leader" {
			return m
		}
	}
	return nil
}

func (x *Examination) judgeVoters(r *Report) {
	voters, answering, led := 0, 0, false
	for _, m := range x.Members {
		if m.Drained {
			r.add("drained", m.ID, "it is drained, and leads only when no other member can")
		}
		led = led || m.Status != nil && m.Status.Leader != nil
		if m.Role != "leader" && m.Role != "voter" {
			x.judgeJoining(r, m)
			continue
		}
		voters++
		if m.Status != nil || heard(m) {
			answering++
		}
	}
	quorum := voters/2 + 1
	switch {
	case !led:
		r.add("no-leader", "", "no member knows of a leader; %d of %d voters answer, and a majority is %d", answering, voters, quorum)
	case voters > 2 && answering <= quorum:
		r.add("no-majority-to-spare", "", "%d of %d voters answer: losing one more stops all writes", answering, voters)
	}
	switch {
	case voters == 1:
		r.add("one-voter", "", "the cluster has one voter")
	case voters == 2:
		r.add("two-voters", "", "the cluster has two voters, and needs both")
	case voters%2 == 0:
		r.add("even-voters", "", "%d voters tolerate the loss of %d, the same as %d", voters, voters-quorum, voters-1)
	}
}

func (x *Examination) judgeJoining(r *Report, m *Member) {
	if m.Status == nil || !m.Joining {
		return // a missing answer is reported elsewhere
	}
	if up := time.Duration(m.Status.UptimeSeconds) * time.Second; up > maxJoinTime {
		r.add("joining", m.ID, "it started %v ago and is still joining", up)
	}
}

// judgeReach reports ports of a live member that another member cannot reach. Members that are down
// are reported elsewhere.
func (x *Examination) judgeReach(r *Report) {
	for _, from := range x.Members {
		if from.Diagnostics == nil {
			continue
		}
		for _, p := range from.Diagnostics.Peers {
			to := slices.IndexFunc(x.Members, func(m *Member) bool { return m.ID == p.ID })
			if to < 0 || x.Members[to].Err != nil && !heard(x.Members[to]) {
				continue
			}
			if p.HTTPError != "" {
				r.add("http-unreachable", p.ID, "%s cannot reach it at its HTTP address %s: %s", from.ID, p.HTTPAddr, p.HTTPError)
			}
			if p.RaftError != "" {
				r.add("raft-unreachable", p.ID, "%s cannot reach it at its Raft address %s: %s", from.ID, p.RaftAddr, p.RaftError)
			}
		}
	}
}

// reference returns the member whose clock the others are compared with.
func (x *Examination) reference() *Member {
	if l := x.leader(); l != nil && l.clock.known {
		return l
	}
	for _, m := range x.Members {
		if m.clock.known {
			return m
		}
	}
	return nil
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
		r.add("clock", nodeID, "its clock is %v ahead of %s", ahead.Round(100*time.Millisecond), reference.ID)
	case -ahead > maxClockSkew:
		r.add("clock", nodeID, "its clock is %v behind %s", (-ahead).Round(100*time.Millisecond), reference.ID)
	}
}

// JudgeMachineClock compares this machine's clock with the cluster's.
func (x *Examination) JudgeMachineClock(r *Report) {
	judgeClock(r, ThisMachine, clock{known: true}, x.reference())
}

// judgeDifferences reports values that should be the same on all members but are not.
func (x *Examination) judgeDifferences(r *Report) {
	if words := x.differing(func(s *api.Status) string { return s.Version }); words != "" {
		r.add("versions", "", "members run %s", words)
	}
	timeout := func(s *api.Status) string {
		if s.HeartbeatTimeoutMS == 0 {
			return ""
		}
		return (time.Duration(s.HeartbeatTimeoutMS) * time.Millisecond).String()
	}
	if words := x.differing(timeout); words != "" {
		r.add("heartbeats", "", "the heartbeat timeouts are %s", words)
	}
	leader := x.leader()
	for _, m := range x.Members {
		if leader == nil || m.Status == nil || m.Status.AppliedIndex+maxLag >= leader.Status.CommitIndex {
			continue
		}
		r.add("behind", m.ID, "it is %d log entries behind the leader", leader.Status.CommitIndex-m.Status.AppliedIndex)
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
