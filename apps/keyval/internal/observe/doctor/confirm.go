package doctor

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/tick"
)

// One round of requests cannot tell a member that has just died from one behind a firewall: in both
// cases it does not respond, and the leader heard from it a moment ago. A member that has just
// returned looks cut off for the opposite reason. Such an examination gets a second round, once the
// leader and the probes have had time to notice the change.

const (
	// recheckTimeout is how long a node has to answer in the second round, and confirmTimeout
	// limits the whole round.
	recheckTimeout = 2 * time.Second
	confirmTimeout = 3500 * time.Millisecond

	// The heartbeat window is the cluster's heartbeat timeout, within these bounds. Nodes must not
	// cache their probes for longer than minWindow.
	minWindow = 500 * time.Millisecond
	maxWindow = 2 * time.Second
)

// window returns the time within which the leader hears from every live member, several times.
func (x *Examination) window() time.Duration {
	longest := minWindow
	for _, m := range x.Members {
		if m.Status != nil {
			longest = max(longest, time.Duration(m.Status.HeartbeatTimeoutMS)*time.Millisecond)
		}
	}
	return min(longest, maxWindow)
}

// heard reports whether the leader is in Raft contact with m.
func (x *Examination) heard(m *Member) bool {
	silence, known := m.silence()
	return known && silence < x.window()
}

// hasContacts reports whether the leader's contact times are known.
func (x *Examination) hasContacts() bool {
	return slices.ContainsFunc(x.Members, func(m *Member) bool { return m.LastContactMS != nil })
}

// silence returns the time since the leader last heard from m.
func (m *Member) silence() (d time.Duration, known bool) {
	if m.LastContactMS == nil {
		return 0, false
	}
	return time.Duration(*m.LastContactMS) * time.Millisecond, true
}

// running reports whether m serves requests or takes part in Raft.
func (x *Examination) running(m *Member) bool {
	if errors.As(m.Err, new(otherClusterError)) { // a probe may have reached that node too
		return x.heard(m)
	}
	return m.Err == nil || isThrottled(m.Err) || hasStatus(m.Err, http.StatusUnauthorized) || !m.lost && (x.heard(m) || m.raft == probeSucceeded)
}

// ambiguous reports whether the first round may have caught the cluster in the middle of a change.
func (x *Examination) ambiguous() bool {
	if x.Cluster.ClusterID == "" {
		return false
	}
	return !x.hasContacts() || slices.ContainsFunc(x.Members, func(m *Member) bool {
		if m.Err != nil {
			return x.heard(m)
		}
		return !x.heard(m) || m.Status.Leader == nil || x.failsToReach(m)
	})
}

// failsToReach reports whether one of m's probes of a running member has failed.
func (x *Examination) failsToReach(m *Member) bool {
	return m.Diagnostics != nil && slices.ContainsFunc(m.Diagnostics.Peers, func(p api.PeerReach) bool {
		to := x.member(p.ID)
		return to != nil && x.running(to) && p.HTTPError+p.RaftError != ""
	})
}

// confirm is the second round. It updates x.
func (cl *Client) confirm(ctx context.Context, x *Examination) {
	var latest time.Time
	for _, m := range x.Members {
		if m.observed.After(latest) {
			latest = m.observed
		}
	}
	if !tick.Sleep(ctx, x.window()-time.Since(latest)) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	var asking sync.WaitGroup
	var hung []*Member
	for _, m := range x.Members {
		if isTimeout(m.Err) {
			hung = append(hung, m)
		} else if !errors.Is(m.Err, errNoAddress) && !errors.Is(m.Err, errSharedAddress) {
			asking.Go(func() { cl.recheck(ctx, x, m) })
		}
	}
	asking.Wait()
	cl.refreshContacts(ctx, x)

	// Without the leader's view, only probes can tell whether a silent member is running.
	blind := !x.hasContacts() && slices.ContainsFunc(x.Members, func(m *Member) bool { return m.Err != nil })
	probers := slices.DeleteFunc(slices.Clone(x.Members), func(m *Member) bool {
		return m.Diagnostics == nil || !blind && !x.failsToReach(m)
	})
	// Waiting for another timeout is worthwhile only if the member may have resumed.
	hung = slices.DeleteFunc(hung, func(m *Member) bool { return !x.heard(m) })
	for _, m := range hung {
		asking.Go(func() { cl.recheck(ctx, x, m) })
	}
	fresh := make([]*api.Diagnostics, len(probers))
	for i, m := range probers {
		asking.Go(func() { fresh[i], _ = decode[api.Diagnostics](cl.get(ctx, m.URL, "/diagnostics")) }) // nil on error
	}
	asking.Wait()
	for i, d := range fresh {
		if d != nil {
			probers[i].Diagnostics = d
			x.noteRaftProbes(d.Peers)
		}
	}
}

// findAhead notes the members that have applied more than the leader has committed. It asks the leader
// again, because a member may have answered later, and once more because a new leader lags at first.
func (cl *Client) findAhead(ctx context.Context, x *Examination) {
	leader := x.leader()
	if leader == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	latest := leader.Status
	isAhead := func(m *Member) bool {
		return m.Status != nil && m.Status.Term <= latest.Term && m.Status.AppliedIndex > latest.CommitIndex
	}
	for _, pause := range []time.Duration{0, x.window()} {
		if !slices.ContainsFunc(x.Members, isAhead) || !tick.Sleep(ctx, pause) {
			return
		}
		var err error
		if latest, _, err = cl.status(ctx, x, leader); err != nil || latest.Node.State != "leader" {
			return
		}
	}
	for _, m := range filter(x.Members, isAhead) {
		m.ahead = m.Status.AppliedIndex - latest.CommitIndex
	}
}

// recheck fetches m's status and readiness again.
func (cl *Client) recheck(ctx context.Context, x *Examination, m *Member) {
	ctx, cancel := context.WithTimeout(ctx, recheckTimeout)
	defer cancel()
	status, _, err := cl.status(ctx, x, m)
	switch {
	case err == nil:
		m.returned, m.Status, m.Err = m.Err != nil, status, nil
		if ready, err := decode[api.Readiness](cl.get(ctx, m.URL, "/readyz")); err == nil {
			m.Readiness = ready
		}
	case m.Err != nil:
		m.Err = err
	case !isThrottled(err):
		*m = Member{Member: m.Member, URL: m.URL, Err: err, lost: true}
	}
}

// refreshContacts fetches the membership again, from the leader if it responds. If that fails, it
// discards the contact times, which are now too old to prove anything.
func (cl *Client) refreshContacts(ctx context.Context, x *Examination) {
	ctx, cancel := context.WithTimeout(ctx, recheckTimeout)
	defer cancel()
	source := x.leader()
	if i := slices.IndexFunc(x.Members, func(m *Member) bool { return m.Status != nil }); source == nil && i >= 0 {
		source = x.Members[i]
	}
	if i := slices.IndexFunc(x.Members, func(m *Member) bool { return errors.Is(m.Err, errSharedAddress) }); source == nil && i >= 0 {
		source = x.Members[i] // any member answers there, with the leader's view
	}
	var now []api.Member
	if source != nil {
		if c, err := decode[api.Cluster](cl.get(ctx, source.URL, "/cluster")); err == nil && c.ClusterID == x.Cluster.ClusterID {
			now, x.Cluster.Leader, x.Cluster.Term = c.Members, c.Leader, c.Term
			x.Cluster.Warnings, x.Cluster.WarningDetails = c.Warnings, c.WarningDetails
		}
	}
	for i, m := range x.Members {
		m.LastContactMS = nil
		if j := slices.IndexFunc(now, func(n api.Member) bool { return n.ID == m.ID }); j >= 0 {
			m.Member = now[j]
		}
		x.Cluster.Members[i] = m.Member
	}
}

// probeResult is the best result of the other members' Raft probes of a member.
type probeResult int

const (
	notProbed probeResult = iota
	probeFailed
	probeSucceeded
)

func (x *Examination) noteRaftProbes(probes []api.PeerReach) {
	for _, p := range probes {
		switch m := x.member(p.ID); {
		case m == nil:
		case p.RaftError == "":
			m.raft = probeSucceeded
		default:
			m.raft = max(m.raft, probeFailed)
		}
	}
}
