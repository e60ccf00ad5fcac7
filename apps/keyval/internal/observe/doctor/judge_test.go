package doctor

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// healthy returns a healthy cluster of n members. The first is the leader.
func healthy(n int) *Examination {
	now := time.Now()
	x := &Examination{Cluster: api.Cluster{ClusterID: "c"}}
	for i := range n {
		id, role, state, contact := fmt.Sprint("node", i), "voter", "follower", int64(20)
		if i == 0 {
			role, state, contact = "leader", "leader", 0
		}
		x.Members = append(x.Members, &Member{
			ID: id, Role: role, HTTPAddr: id + ":1", RaftAddr: id + ":2", LastContactMS: &contact,
			URL: "http://" + id + ":1", clock: clock{true, -time.Millisecond, time.Millisecond},
			Status: &api.Status{
				Node: api.Node{ID: id, State: state}, Leader: &api.Node{ID: "node0"}, CommitIndex: 50_000, AppliedIndex: 50_000,
				Version: "v1", HeartbeatTimeoutMS: 1000, LogStore: "bolt", UptimeSeconds: 600, CaughtUp: true,
				Usage: &api.Usage{StateBytes: 50, QuotaBytes: 250, OpenFilesLimit: 1 << 20},
			},
			Readiness: &api.Readiness{Ready: true, Checks: []api.Check{{Name: "leader", OK: true}}},
			Diagnostics: &api.Diagnostics{
				AnsweredAt: now, SnapshotIntervalSeconds: 120, MemoryBytes: 100, MemoryLimitBytes: 1000,
				Ports:        []api.Port{{Name: "http", Address: "localhost:1"}, {Name: "raft", Address: "10.0.0.1:2", Authenticated: true}},
				Certificates: []api.Certificate{{Port: "http", NotBefore: now.AddDate(0, -1, 0), NotAfter: now.AddDate(0, 11, 0)}},
			},
		})
	}
	return x
}

func TestDivergedMemberIsToRejoin(t *testing.T) {
	x := healthy(3)
	x.Members[1].Status.DivergedFrom = []string{"node0", "node2"}
	x.Members[1].Readiness.Checks = []api.Check{{Name: "state", Reason: "this node's state differs from that of the majority (node0, node2)"}}
	r := NewReport()
	if x.Diagnose(r); len(r.Findings) != 1 || !strings.Contains(r.Findings[0].Remedy, "keyval rejoin DIR") {
		t.Errorf("got %v, want the advice to rejoin", r.Findings)
	}
}

// Behind a load balancer, a follower may answer, which does not know who is up.
func TestSharedAddressWithoutContacts(t *testing.T) {
	for leader, want := range map[string]int{"node0": 0, "": 1} {
		x := healthy(3)
		x.Cluster.Leader = leader
		for _, m := range x.Members {
			m.Err, m.LastContactMS, m.Status, m.Diagnostics, m.Readiness = errSharedAddress, nil, nil, nil, nil
		}
		r := NewReport()
		if x.Diagnose(r); len(r.Findings) != want || len(r.Unknown) != 3 {
			t.Errorf("with the leader %q: got the findings %v and the unknowns %v", leader, r.Findings, r.Unknown)
		}
	}
}

func TestSharedAddressIsUnknownRatherThanDown(t *testing.T) {
	x := healthy(3)
	for _, m := range x.Members {
		m.HTTPAddr = "balancer:1"
		x.Cluster.Members = append(x.Cluster.Members, m.Member)
	}
	for i, endpoint := range []string{"http://node0:1", "http://balancer:1", ""} {
		m := x.Members[i]
		if _, m.Err = new(Client).locate(&x.Cluster, m.Member, endpoint); m.Err != nil {
			m.Status, m.Diagnostics, m.Readiness = nil, nil, nil
		}
	}
	r := NewReport()
	if x.Diagnose(r); len(r.Findings) != 0 || len(r.Unknown) != 2 {
		t.Errorf("got the findings %v and the unknowns %v, want only two unknowns", r.Findings, r.Unknown)
	}
}

// A fault breaks one thing in a healthy cluster.
type fault struct {
	code    string
	members int
	harm    func(x *Examination)
	says    string // in the message
}

func check(reason string, name string) *api.Readiness {
	return &api.Readiness{Checks: []api.Check{{Name: name, Reason: reason}}}
}

// holdFormat gives node1 a -max-format. Only the leader knows the cluster's format yet.
func holdFormat(format, limit uint32) func(*Examination) {
	return func(x *Examination) {
		for _, m := range x.Members {
			m.Status.CommandVersion, m.Status.MinVersion = 11, 9
		}
		x.Members[0].Status.MinVersion, x.Members[1].Status.MaxFormat = format, limit
	}
}

// The usual advice for a lost member, or for a hold that is too low, would end the way back.
func TestAdviceKeepsTheFormat(t *testing.T) {
	for _, down := range []bool{false, true} {
		x, r := healthy(3), NewReport()
		if holdFormat(10, 9)(x); down {
			x.Members[1].Status = nil
		}
		if x.judgeFormat(r); len(r.Findings) != 1 || !strings.HasSuffix(r.Findings[0].Remedy, "KEYVAL_MAX_FORMAT=10") {
			t.Errorf("down: %t: got %v, want the advice to hold format 10", down, r.Findings)
		}
	}
}

func TestUnreadableSnapshotIsBlamedOnTheLeader(t *testing.T) {
	x, r := healthy(3), NewReport()
	x.Members[0].Diagnostics.SnapshotError, x.Members[2].Readiness = "no space", check("applied index 0 of 5", "caught_up")
	x.Diagnose(r)
	if r.Finish(nil); len(r.Findings) != 2 || r.Findings[0].Node != "node0" || !strings.Contains(r.Findings[1].Remedy, "the leader node0") {
		t.Errorf("got %v, want two findings that point to node0", r.Findings)
	}
}

func faults() []fault {
	silent := func(m *Member) {
		long := int64(300_000)
		m.Err, m.Status, m.Diagnostics, m.Readiness, m.LastContactMS = errors.New("refused"), nil, nil, nil, &long
	}
	long := int64(300_000)
	archive := func(code string) func(*Examination) {
		return func(x *Examination) {
			x.Members[0].Status.Archives = []api.ArchiveStatus{{Warnings: []api.Warning{{Code: api.WarningArchiveBehind, Message: "outdated"}}}}
			x.Members[1].Status.Archives = []api.ArchiveStatus{{Warnings: []api.Warning{{Code: code, Message: "current"}}}}
			x.Members[1].Status.AppliedIndex++
		}
	}
	return []fault{
		{"archive-behind", 3, archive(api.WarningArchiveBehind), "current"},
		{"archive-failing", 3, archive(api.WarningArchiveFailing), "current"},
		{"archive-newer", 3, archive(api.WarningArchiveNewer), "current"},
		{"archive-gap", 3, archive(api.WarningArchiveGap), "current"},
		{"archive-unverified", 3, archive(api.WarningArchiveUnverified), "current"},
		{"no-leader", 3, func(x *Examination) {
			for _, m := range x.Members {
				m.Status.Leader, m.Status.Node.State = nil, "candidate"
			}
		}, "no leader elected yet: 3 of 3 voters are up"},
		{"no-leader", 3, func(x *Examination) { // the archive only seems behind
			archive(api.WarningArchiveBehind)(x)
			for _, m := range x.Members {
				m.Status.Leader, m.Status.Node.State = nil, "candidate"
			}
		}, "no leader elected yet"},
		{"state", 3, func(x *Examination) {
			x.Members[1].Readiness = check("this node's state differs from that of the majority (node0, node2): stop it", "state")
		}, "from that of the majority (node0, node2)"},
		{"state", 3, func(x *Examination) {
			x.Members[1].Readiness, x.Members[1].Status.DivergedFrom = nil, []string{"node2"}
		}, "from that of node2"},
		{"snapshot-unreadable", 3, func(x *Examination) { x.Members[1].Diagnostics.SnapshotError = "no space" }, "no space"},
		{"log-store", 3, func(x *Examination) { x.Members[1].Readiness = check("an append hangs", "log_store") }, "an append hangs"},
		{"claimed", 3, func(x *Examination) {
			w := api.Warning{Code: api.WarningClaimed, Message: "node b of cluster old lists it as a member"}
			x.Members[1].Status.Usage = &api.Usage{Warnings: []string{w.String()}, WarningDetails: []api.Warning{w}}
		}, "node b of cluster old"},
		{"directory-vanished no-majority-to-spare", 3, func(x *Examination) {
			x.Members[1].Readiness, x.Members[1].Status.Leader = check("it has vanished: take a backup", "data_directory"), nil
		}, "2 of 3 voters are up (missing: node1)"},
		{"no-answer no-majority-to-spare", 3, func(x *Examination) { silent(x.Members[2]) }, "2 of 3 voters are up (missing: node2)"},
		{"no-answer", 5, func(x *Examination) { silent(x.Members[2]) }, "not responding at http://node2:1: refused"},
		{"quota-full", 3, func(x *Examination) {
			x.Members[0].Status.Usage = &api.Usage{StateBytes: 250, QuotaBytes: 250, WarningDetails: []api.Warning{{Code: api.WarningQuota, Message: "the quota of 250B is used up", Remedy: "delete keys"}}}
		}, "the quota of 250B is used up"},
		{"prefix-full", 3, func(x *Examination) {
			x.Members[0].Status.Usage = &api.Usage{Prefixes: []api.PrefixWarning{{Kind: api.PrefixFull, Prefix: "a/", Message: "is full"}}}
		}, `the prefix "a/" is full`},
		{"certificate-ended", 3, func(x *Examination) { x.Members[0].Diagnostics.Certificates[0].NotAfter = time.Now().AddDate(0, 0, -1) }, "expired on"},
		{"certificate-ended", 3, func(x *Examination) {
			expired := x509.CertificateInvalidError{Reason: x509.Expired, Cert: &x509.Certificate{NotAfter: time.Now().AddDate(0, 0, -1)}}
			x.Members[1].Err, x.Members[1].Status, x.Members[1].Diagnostics = fmt.Errorf("tls: %w", expired), nil, nil
			x.Members[0].Diagnostics.Peers = []api.PeerReach{{ID: "node1", HTTPError: expired.Error()}}
		}, "the http certificate expired on"},
		{"http-unreachable", 3, func(x *Examination) {
			early := &x509.Certificate{NotBefore: time.Now().AddDate(0, 0, 1), NotAfter: time.Now().AddDate(1, 0, 0)}
			x.Members[1].Err, x.Members[1].Status, x.Members[1].Diagnostics = x509.CertificateInvalidError{Reason: x509.Expired, Cert: early}, nil, nil
		}, "is not valid before"},
		{"certificate-ends", 3, func(x *Examination) {
			soon := time.Now().AddDate(0, 0, 2)
			x.Members[0].Diagnostics.Certificates[0].AuthorityNotAfter = &soon
		}, "the CA of the http certificate expires on"},
		{"shortage", 3, func(x *Examination) {
			x.Members[0].Status.Usage.WarningDetails = []api.Warning{{Message: "the disk has 3MiB left", Remedy: "make room"}}
		}, "the disk has 3MiB left"},
		{"not-ready", 3, func(x *Examination) { x.Members[0].Readiness = check("applied index 3 of 5", "caught_up") }, "applied index 3 of 5"},
		{"not-ready", 5, func(x *Examination) {
			silent(x.Members[1])
			x.Members[1].Err = &client.Error{Status: 503, Detail: "this node is starting"}
		}, "this node is starting"},
		{"unheard", 5, func(x *Examination) { x.Members[1].LastContactMS = &long }, "for 5m0s"},
		{"unheard", 3, func(x *Examination) { x.Members[1].LastContactMS = &long }, "for 5m0s: one more failure stops all writes"},
		{"http-unreachable", 3, func(x *Examination) {
			x.Members[1].Err, x.Members[1].Status, x.Members[1].Diagnostics = errors.New("refused"), nil, nil
		}, "running, but not reachable from here"},
		{"raft-unreachable http-unreachable", 3, func(x *Examination) {
			x.Members[1].Diagnostics.Peers = []api.PeerReach{{ID: "node2", HTTPAddr: "a", RaftAddr: "b", HTTPError: "x", RaftError: "y"}}
		}, "node1 cannot reach its HTTP address a: x"},
		{"throttled", 3, func(x *Examination) {
			x.Members[1].Status.Usage.Requests = &api.RecentRequests{Seconds: 8, Total: 192, RateLimited: 177}
		}, "refused 177 requests in the last 8s"},
		{"failing", 3, func(x *Examination) {
			x.Members[1].Status.Usage.Requests = &api.RecentRequests{Seconds: 8, Total: 192, Failed: 177}
		}, "177 of 192 requests failed"},
		{"joining", 4, func(x *Examination) {
			m := x.Members[3]
			m.Role, m.Joining, m.Status.UptimeSeconds, m.Readiness = "nonvoter", true, 3600, check("it joins", "member")
		}, "after 1h0m0s"},
		{"announced", 3, func(x *Examination) {
			x.Cluster.WarningDetails = []api.Warning{{Code: api.WarningAnnounced, Message: "member 2a at http://a:1 was announced 1h0m0s ago and has not joined", Remedy: "start it, or remove it with etcdctl member remove 2a"}}
		}, "member 2a at http://a:1 was announced 1h0m0s ago"},
		{"behind", 3, func(x *Examination) { x.Members[1].Status.AppliedIndex = 10 }, "49990 log entries"},
		{"behind", 3, func(x *Examination) {
			x.Cluster.WarningDetails = []api.Warning{{Code: api.WarningBehind, Member: "node1", Snapshot: true, Message: "behind by 8MiB, receives a snapshot at 1MiB/s, and will catch up in about 9s"}}
			x.Members[0].Diagnostics.Peers = []api.PeerReach{{ID: "node1", RaftAddr: "a", RaftError: "no response within 1.5s", RaftTimedOut: true}}
		}, "in about 9s"},
		{"behind", 3, func(x *Examination) {
			x.Cluster.WarningDetails = []api.Warning{{Code: api.WarningBehind, Member: "node1", Snapshot: true, Message: "in other words"}}
			x.Members[0].Diagnostics.Peers = []api.PeerReach{{ID: "node1", RaftAddr: "a", RaftError: "too late", RaftTimedOut: true}}
		}, "in other words"},
		{"two-voters", 2, func(*Examination) {}, "needs both"},
		{"clock", 3, func(x *Examination) { x.Members[0].clock = clock{true, time.Hour, time.Hour} }, "1h0m0s ahead of node2"},
		{"clock", 3, func(x *Examination) { x.Members[1].clock = clock{true, 4 * time.Second, 5 * time.Second} }, "4s ahead of node0"},
		{"clock", 3, func(x *Examination) { x.Members[2].clock = clock{true, -5 * time.Second, -4 * time.Second} }, "4s behind node0"},
		{"history-ahead", 3, func(x *Examination) {
			x.Members[1].Status.HistoryTime = time.Now().Add(90*time.Minute + 30*time.Second)
		}, "the history is 1h30m"},
		{"slow-log", 3, func(x *Examination) { x.Members[1].Diagnostics.Yielded = "writes took 200ms" }, "gave up leadership"},
		{"slow-log", 3, func(x *Examination) { x.Members[1].log = appends{count: 10, seconds: 0.5} }, "bolt takes 50ms"},
		{"snapshot-overdue", 3, func(x *Examination) {
			d, at := x.Members[1].Diagnostics, time.Now().Add(-3*time.Hour)
			d.SnapshotDueSeconds, d.Snapshot = 3600, &api.Snapshot{At: &at}
		}, "due for 1h0m0s; the last one is 3h0m0s old"},
		{"memory", 3, func(x *Examination) { x.Members[1].Diagnostics.MemoryBytes = 999 }, "999B of its 1000B"},
		{"heartbeats", 3, func(x *Examination) { x.Members[1].Status.HeartbeatTimeoutMS = 500 }, "1s (node0, node2) and 500ms (node1)"},
		{"open-port", 3, func(x *Examination) { x.Members[1].Diagnostics.Ports[0].Address = ":11000" }, "http at :11000"},
		{"peer-port-root", 3, func(x *Examination) { x.Members[1].Diagnostics.Ports[1].GrantsRoot = true }, "share a CA"},
		{"raft-version", 3, func(x *Examination) {
			x.Members[1].Diagnostics.BuildWarnings = []api.Warning{{Code: api.WarningRaftVersion, Message: "built with v1.8.0"}}
		}, "v1.8.0"},
		{"backend", 3, func(x *Examination) {
			for _, m := range x.Members {
				m.Diagnostics.BuildWarnings = []api.Warning{{Code: api.WarningBackend, Message: "lacks tunnels"}}
			}
		}, "lacks tunnels"},
		{"compacted-readable", 3, func(x *Examination) { x.Members[1].Diagnostics.CompactedReadable = true }, "even after a compaction"},
		{"one-voter", 1, func(*Examination) {}, "one voter"},
		{"even-voters", 4, func(*Examination) {}, "4 voters tolerate no more failures than 3"},
		{"drained", 3, func(x *Examination) { x.Members[1].Drained = true }, "drained: leads only"},
		{"versions", 3, func(x *Examination) { x.Members[2].Status.Version = "v2" }, "v1 (node0, node1) and v2 (node2)"},
		{"ahead", 3, func(x *Examination) { x.Members[1].ahead = 58 }, "58 log entries"},
		{"format-held", 3, holdFormat(10, 10), "held at 10 by -max-format on node1, but not on node0, node2"},
		{"format-not-held", 3, holdFormat(11, 10), "already uses format 11"},
		{"format-not-held", 3, holdFormat(10, 11), "rise from 10"},
		{"etcd-files", 3, func(x *Examination) { x.Members[2].Status.Usage.EtcdBytes = 1 << 30 }, "take 1GiB"},
		{"set-aside", 3, func(x *Examination) { x.Members[2].Status.Usage.SetAsideBytes = 1 << 30 }, "take 1GiB"},
		{"few-files", 3, func(x *Examination) { x.Members[2].Status.Usage.OpenFilesLimit = 1024 }, "is only 1024"},
		{"quota-over-memory", 3, func(x *Examination) { x.Members[2].Status.Usage.QuotaBytes = 4 << 30 }, "the quota is 4GiB"},
	}
}

// codes returns the distinct codes of the findings.
func codes(r *Report) []string {
	var all []string
	for _, f := range r.Findings {
		if !slices.Contains(all, f.Code) {
			all = append(all, f.Code)
		}
	}
	return all
}

func TestWritesWaitForMemberThatIsBehind(t *testing.T) {
	x := healthy(3)
	down := x.Members[1]
	down.Err, down.LastContactMS, down.Status, down.Diagnostics, down.Readiness = errors.New("connection refused"), nil, nil, nil, nil
	x.Cluster.WarningDetails = []api.Warning{{Code: api.WarningBehind, Member: "node2", Message: "behind by 8MiB, receives the log at 1MiB/s, and will catch up in about 9s"}}
	r := NewReport()
	const want = "writes wait until node2 has caught up"
	if x.Diagnose(r); !strings.Contains(fmt.Sprint(r.Findings), want) {
		t.Errorf("got the findings %v, want %q", r.Findings, want)
	}
}

func TestHealthyCluster(t *testing.T) {
	r := NewReport()
	healthy(3).Diagnose(r)
	healthy(3).CheckLocalClock(r)
	if len(r.Findings)+len(r.Unknown) > 0 || r.NeedsAttention() {
		t.Errorf("got %+v", r)
	}
}

// A probe of the Raft address waits for the member's disk, unlike a heartbeat.
func TestProbeOfSlowDisk(t *testing.T) {
	const timedOut = "no response within 1.5s"
	for _, c := range []struct {
		name, failure string
		from          int
		log           appends
		codes, remedy string
	}{
		{"slow writes", timedOut, 0, appends{count: 1, seconds: 4}, "slow-log", "disk"},
		{"no write has returned", timedOut, 0, appends{}, "raft-unreachable", "disk of node2"},
		{"a firewall drops new connections", timedOut, 0, appends{}, "raft-unreachable", "firewalls"},
		{"only a follower's probe", timedOut, 1, appends{}, "raft-unreachable", "firewalls"},
		{"a follower's probe, and slow writes", timedOut, 1, appends{count: 1, seconds: 4}, "raft-unreachable slow-log", "disk of node2"},
		{"refused", "connection refused", 0, appends{count: 1, seconds: 4}, "raft-unreachable slow-log", "firewalls"},
	} {
		x, r := healthy(3), NewReport()
		x.Members[c.from].Diagnostics.Peers = []api.PeerReach{{ID: "node2", RaftAddr: "b", RaftError: c.failure, RaftTimedOut: c.failure == timedOut}}
		x.Members[2].log = c.log
		x.Diagnose(r)
		r.Finish(nil)
		if strings.Join(codes(r), " ") != c.codes || !strings.Contains(r.Findings[0].Remedy, c.remedy) {
			t.Errorf("%s: got %+v, want %s with a remedy about %q", c.name, r.Findings, c.codes, c.remedy)
		}
	}
}

func TestDifferentTransports(t *testing.T) {
	const blamed = "start all nodes with the same -transport: node0 uses tcp and node2 uses grpc"
	for _, c := range []struct{ transport, unheard, unreachable string }{
		{"grpc", blamed, blamed},
		{"tcp", "allow Raft traffic", "firewalls"},
		{"tls", "allow Raft traffic", "firewalls"},
	} {
		x, r, long := healthy(3), NewReport(), int64(300_000)
		x.Members[0].Status.Transport, x.Members[2].Status.Transport = "tcp", c.transport
		x.Members[0].Diagnostics.Peers = []api.PeerReach{{ID: "node2", RaftError: "EOF", HTTPError: "EOF"}}
		x.Members[1].Status = nil
		x.Members[2].LastContactMS = &long
		x.Diagnose(r)
		for code, want := range map[string]string{"unheard": c.unheard, "raft-unreachable": c.unreachable, "http-unreachable": "firewalls"} {
			if !slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Code == code && strings.Contains(f.Remedy, want) }) {
				t.Errorf("%s: got %+v, want %s with a remedy about %q", c.transport, r.Findings, code, want)
			}
		}
	}
}

// Each fault is found, and nothing else is reported.
func TestFaults(t *testing.T) {
	for _, f := range faults() {
		t.Run(f.code, func(t *testing.T) {
			x, r := healthy(f.members), NewReport()
			f.harm(x)
			x.Diagnose(r)
			r.Finish(nil)
			if got := strings.Join(codes(r), " "); got != f.code {
				t.Fatalf("got %q: %+v", got, r.Findings)
			}
			if !slices.ContainsFunc(r.Findings, func(one Finding) bool { return strings.Contains(one.Message, f.says) }) {
				t.Errorf("%+v does not say %q", r.Findings, f.says)
			}
			for _, one := range r.Findings {
				if one.Remedy == "" || strings.Contains(one.Remedy, "NODE") {
					t.Errorf("the remedy is %q", one.Remedy)
				}
			}
			if severe := r.Findings[0].Severity != Note; r.NeedsAttention() != severe {
				t.Errorf("needs attention: %t", !severe)
			}
			r.Finish(strings.Fields(f.code))
			if len(r.Findings) > 0 {
				t.Errorf("what is ignored is still there: %+v", r.Findings)
			}
		})
	}
}

// Removing a member is advised only while a majority could do it.
func TestRemovalNeedsAMajority(t *testing.T) {
	for down, want := range map[int]bool{1: true, 2: false} {
		x, r := healthy(3), NewReport()
		for _, m := range x.Members[3-down:] {
			long := int64(300_000)
			m.Err, m.Status, m.Diagnostics, m.Readiness, m.LastContactMS = errors.New("refused"), nil, nil, nil, &long
		}
		x.Diagnose(r)
		if got := strings.Contains(fmt.Sprint(r.Findings), "keyval members remove"); got != want {
			t.Errorf("%d of 3 down: removal is advised: %v, want %v, in %v", down, got, want, r.Findings)
		}
	}
}

func TestMinorityDoesNotSpeakForCluster(t *testing.T) {
	x := healthy(5)
	for _, m := range x.Members[2:] {
		m.Err, m.LastContactMS, m.Status, m.Diagnostics, m.Readiness = errors.New("timed out"), nil, nil, nil, nil
	}
	if got, want := x.healthWithoutLeader("node0").Title, "node0 cannot reach a majority"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestThirdVoterIsJoining(t *testing.T) {
	x, r := healthy(3), NewReport()
	x.Members[2].Role, x.Members[2].Joining = "nonvoter", true
	if x.judgeRoles(r); r.last().Remedy != "wait until node2 has joined" {
		t.Errorf("got %+v, want the advice to wait", r.Findings)
	}
}

func TestMemberFollowsAnotherCluster(t *testing.T) {
	// In another term, its leader may have just left or joined.
	for term, want := range map[uint64]bool{3: false, 4: true, 5: false} {
		x, r := healthy(3), NewReport()
		x.Members[0].Status.Term = 4
		x.Members[1].Status.Term, x.Members[1].Status.Leader.ID = term, "stranger"
		if x.Diagnose(r); slices.Contains(codes(r), "state") != want {
			t.Errorf("in term %d: got %v, want a finding: %t", term, r.Findings, want)
		}
	}
}
