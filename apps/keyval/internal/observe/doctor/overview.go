package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client/api"
)

// Overview returns the response to GET /overview at the member self, except for the time.
func (x *Examination) Overview(self string) api.Overview {
	r := NewReport()
	x.Diagnose(r)
	r.Finish(nil)
	problems := filter(r.Findings, func(f Finding) bool { return f.Severity != Note })
	o := api.Overview{
		NodeID: self, Cluster: x.Cluster, Health: x.health(self, problems),
		Members: []api.MemberOverview{}, Findings: []api.Finding{},
	}
	if o.Cluster.Members == nil {
		o.Cluster.Members = []api.Member{}
	}
	for _, m := range x.Members {
		one := api.MemberOverview{ID: m.ID, Health: m.health(problems), Status: m.Status, Readiness: m.Readiness, Appends: m.Appends()}
		if m.Err != nil {
			one.Error = FailureReason(m.Err)
		}
		o.Members = append(o.Members, one)
	}
	for _, f := range r.Findings {
		o.Findings = append(o.Findings, api.Finding{Severity: string(f.Severity), Code: f.Code, Node: f.Node, Message: f.Message, Remedy: f.Remedy})
	}
	return o
}

// noProblems is the severity of an [api.Health] without problems.
const noProblems = "ok"

// headlines has, by finding code, the state of an affected member: as a label, and as the end of a
// sentence that begins with "node1 is".
var headlines = map[string]struct{ label, state string }{
	"no-answer":        {"Not responding", "not responding"},
	"log-store":        {"Disk stalled", "stalled on disk I/O"},
	"not-ready":        {"Not ready", "not ready"},
	"raft-unreachable": {"Raft blocked", "having Raft connection problems"},
	"unheard":          {"No Raft contact", "out of contact with the leader"},
	"http-unreachable": {"HTTP blocked", "having HTTP connection problems"},
	"throttled":        {"Throttling", "throttling clients"},
	"shortage":         {"Low on resources", "low on resources"},
	"behind":           {"Lagging", "lagging behind the leader"},
	"slow-log":         {"Slow disk", "writing to disk slowly"},
	"failing":          {"Failing requests", "failing requests"},
}

// health summarizes the cluster's problems, which are sorted, in one line.
func (x *Examination) health(self string, problems []Finding) api.Health {
	switch {
	case len(x.Members) == 0:
		return api.Health{Severity: string(Critical), Title: self + " cannot determine the cluster's status"}
	case len(problems) == 0 && len(x.Members) == 1:
		return api.Health{Severity: noProblems, Title: "The only member is healthy"}
	case len(problems) == 0:
		return api.Health{Severity: noProblems, Title: fmt.Sprintf("All %d members are healthy", len(x.Members))}
	case problems[0].Code == "no-leader":
		return x.healthWithoutLeader(self)
	}
	h := api.Health{Severity: string(problems[0].Severity)}
	if has(problems, "no-majority-to-spare") {
		h.Detail = "The cluster has a majority, but " + x.quorumRisk() + "."
	}
	first := problems[0]
	if first.Code == "no-majority-to-spare" && len(problems) > 1 {
		first = problems[1] // the cause
	}
	var nodes []string
	for _, f := range problems {
		if f.Code == first.Code && f.Node != "" && !slices.Contains(nodes, f.Node) {
			nodes = append(nodes, f.Node)
		}
	}
	switch state := headlines[first.Code].state; {
	case first.Node == "":
		h.Title = strings.ToUpper(first.Message[:1]) + first.Message[1:]
	case state != "":
		h.Title = list(nodes) + plural(len(nodes), " is ", " are ") + state
	default:
		h.Title = list(nodes) + plural(len(nodes), " needs", " need") + " attention"
	}
	return h
}

func (x *Examination) healthWithoutLeader(self string) api.Health {
	h := api.Health{Severity: string(Critical), Title: "No leader: writes are unavailable", Detail: "Reads may return stale data, or fail."}
	reachesOthers := slices.ContainsFunc(x.Members, func(m *Member) bool { return m.ID != self && (x.running(m) || isUnavailable(m.Err)) })
	if len(x.Members) > 1 && !reachesOthers {
		h.Title, h.Isolated = self+" cannot reach any other member", true
		h.Detail = "It has no leader and cannot accept writes. If the other members are running, they may have elected a leader without it."
	} else if x.missesMajority() {
		h.Title = self + " cannot reach a majority"
		h.Detail = "It has no leader and cannot accept writes. If the missing members are running, they may have elected a leader without it."
	}
	return h
}

// missesMajority reports whether the voters that did not respond could form a quorum.
func (x *Examination) missesMajority() bool {
	voters, missing := 0, 0
	for _, m := range x.Members {
		if !m.votes() {
			continue
		}
		if voters++; !x.running(m) && !isUnavailable(m.Err) {
			missing++
		}
	}
	return 2*missing > voters
}

// health returns the member's most severe problem as a label.
func (m *Member) health(problems []Finding) api.Health {
	if i := slices.IndexFunc(problems, func(f Finding) bool { return f.Node == m.ID }); i >= 0 {
		h := api.Health{Severity: string(problems[i].Severity), Title: headlines[problems[i].Code].label}
		if h.Title == "" {
			h.Title = "Needs attention"
		}
		return h
	}
	switch {
	case has(problems, "no-leader") || m.Status != nil && m.Status.Leader == nil:
		return api.Health{Severity: string(Warning), Title: "No leader"}
	case has(problems, "quota-full"):
		return api.Health{Severity: string(Warning), Title: "Quota full"}
	}
	return api.Health{Severity: noProblems, Title: "Healthy"}
}

func has(findings []Finding, code string) bool {
	return slices.ContainsFunc(findings, func(f Finding) bool { return f.Code == code })
}
