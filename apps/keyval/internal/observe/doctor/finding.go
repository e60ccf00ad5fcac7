package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client/api"
)

// Severity is how serious a finding is.
type Severity string

const (
	// Critical means that something is broken, or will break with the next failure.
	Critical Severity = "critical"
	// Warning means that something should be fixed soon.
	Warning Severity = "warning"
	// Note is informational, and may describe an intended setup.
	Note Severity = "note"
)

// A Finding is a problem and its remedy.
type Finding struct {
	Severity Severity `json:"severity"`
	// Code is the stable code of a [Condition].
	Code string `json:"code"`
	// Node is the affected member, or [ThisMachine]. It is empty for the cluster as a whole.
	Node    string `json:"node,omitempty"`
	Message string `json:"message"`
	Remedy  string `json:"remedy"`
}

// Headline returns the first of the two lines that keyval doctor prints for f.
func (f Finding) Headline() string {
	return fmt.Sprintf("%-8s  %s: %s (%s)", f.Severity, cmp.Or(f.Node, "cluster"), f.Message, f.Code)
}

// ThisMachine is the Node of findings about the local machine.
const ThisMachine = "this machine"

// Unknown describes something that could not be determined, and why.
type Unknown struct {
	Node string `json:"node,omitempty"`
	What string `json:"what"`
	Why  string `json:"why"`
}

// A Report is the result of all checks.
type Report struct {
	ClusterID string     `json:"cluster_id,omitempty"`
	Members   []string   `json:"members"` // all examined members, including those that did not answer
	Findings  []Finding  `json:"findings"`
	Unknown   []Unknown  `json:"unknown"`
	LogStores []LogSpeed `json:"log_stores,omitempty"` // on this machine's disk

	// Archives are the continuous backups, as the most current member knows them.
	Archives []api.ArchiveStatus `json:"archives,omitempty"`
}

// NewReport returns an empty report.
func NewReport() *Report {
	return &Report{Members: []string{}, Findings: []Finding{}, Unknown: []Unknown{}}
}

// add adds a finding for the condition with the given code.
func (r *Report) add(code, node, format string, args ...any) {
	c := Conditions[slices.IndexFunc(Conditions, func(c Condition) bool { return c.Code == code })]
	remedy := c.Remedy
	if node != "" {
		remedy = strings.ReplaceAll(remedy, "NODE", node)
	}
	r.Findings = append(r.Findings, Finding{c.Severity, code, node, fmt.Sprintf(format, args...), remedy})
}

// AddUnchecked reports why the cluster of the examined data directory could not be checked.
func (r *Report) AddUnchecked(why string) { r.add("unchecked", "", "%s", why) }

// last returns the finding that was added last.
func (r *Report) last() *Finding { return &r.Findings[len(r.Findings)-1] }

// advise is like add, for a node's own message of the form "reason: advice".
func (r *Report) advise(code, node, message string) {
	reason, advice, found := strings.Cut(message, ": ")
	r.add(code, node, "%s", reason)
	if found {
		r.last().Remedy = advice
	}
}

// warn adds a finding for a node's warning.
func (r *Report) warn(code, node string, w api.Warning) {
	r.add(code, node, "%s", w.Message)
	if w.Remedy != "" {
		r.last().Remedy = w.Remedy
	}
}

// missing records something that could not be determined about this machine.
func (r *Report) missing(what, why string) {
	r.Unknown = append(r.Unknown, Unknown{ThisMachine, what, why})
}

// Finish drops the findings with ignored codes and sorts the rest, most severe first.
func (r *Report) Finish(ignored []string) {
	r.Findings = slices.DeleteFunc(r.Findings, func(f Finding) bool { return slices.Contains(ignored, f.Code) })
	rank := make(map[string]int)
	for i, c := range Conditions {
		rank[c.Code] = i
	}
	slices.SortStableFunc(r.Findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(rank[a.Code], rank[b.Code]), cmp.Compare(a.Node, b.Node))
	})
	slices.SortStableFunc(r.Unknown, func(a, b Unknown) int { return cmp.Compare(a.Node, b.Node) })
}

// NeedsAttention reports whether any finding is more severe than a note.
func (r *Report) NeedsAttention() bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Severity != Note })
}

// A Condition is a kind of finding.
type Condition struct {
	Code     string
	Severity Severity
	// When describes the problem.
	When string
	// Remedy says what to do. NODE is a placeholder for the affected member.
	Remedy string
}

// Conditions lists every kind of finding, most severe first, and causes before their effects.
var Conditions = []Condition{
	{"directory-vanished", Critical, "a member's data directory was deleted, replaced or unmounted while it ran", "if there is no leader, save the data in the memory of NODE with keyval backup -stale before it stops"},
	{"unchecked", Critical, "the cluster that the data directory belongs to cannot be checked", "run the command as the directory's owner; start the cluster's nodes, or specify running ones with -endpoints"},
	{"log-lost", Critical, "the log in a stopped node's data directory is gone, damaged or another's, so the node does not start", "mount its disk, move the node's own files back (never an older copy), or run keyval rejoin DIR"},
	{"claimed", Critical, "another cluster lists a node as its member, so clients may write to both: the node has lost its data and founded an empty cluster, or old members still run after a recovery", "find out which cluster has the current data, and stop the nodes of the other"},
	{"no-leader", Critical, "no leader: writes are unavailable", "start members until a majority is up; if the majority is permanently lost, see keyval recover -h"},
	{"state", Critical, "a member's state is corrupt, differs from other members' after the same writes, or is that of another cluster", "if the other members agree with each other, stop NODE, run keyval rejoin DIR there, and start it again; otherwise first compare the output of keyval export on each"},
	{"log-store", Critical, "a member's log store does not respond in time", "check NODE for a failing disk (dmesg), and replace the disk or the node"},
	{"snapshot-unreadable", Critical, "a member can neither read its snapshot nor write a new one, so it may not start again, and no node can join while it leads", "take a backup, and check NODE for a full or failing disk (dmesg) before you restart it; it keeps trying to write a snapshot"},
	{"no-answer", Critical, "a member is not responding", "check the machine and the log of NODE, and restart it" + ifLost + "NODE"},
	{"no-majority-to-spare", Critical, "so many voters are down that one more failure loses the majority", "restart or replace the missing voters"},
	{"quota-full", Critical, "the quota is used up, and writes that add data are refused", "delete keys, or raise the quota with keyval settings quota_bytes=SIZE"},
	{"certificate-ended", Critical, "a certificate or its CA has expired, and peers refuse the node", "issue NODE a new certificate: see keyval cert issue -h"},
	{"disk-hangs", Critical, "a write to the data directory's disk hangs", "check for a failing disk (dmesg), and move the node"},
	{"secrets-readable", Critical, "other users on the machine can read the node's private keys or tokens", "run chmod -R go= on the data directory, and replace the exposed secrets: see keyval cert rotate -h"},
	{"wrong-owner", Critical, "files in the data directory have a different owner than the directory, as after running as root", "chown -R the data directory to the user that runs keyval"},
	{"volatile-disk", Critical, "the data directory is in memory, and is lost when the machine restarts", "use a directory on a disk"},

	{"archive-newer", Warning, "an archive has writes or other log entries that are not in the cluster's history, as after a recovery, lost or rolled-back disks, or if a clone writes to it; its pruning waits", "see what differs with keyval restore -dry-run -access -archive URL -timeline ID; without -dry-run, it also discards the cluster's own later writes; to give those entries up, stop the archiver of any clone, and run keyval archive verify -accept-loss URL"},
	{"prefix-full", Warning, "a prefix uses 90% of its quota, or all of its share of the cluster's", "see keyval usage; delete what has piled up and stop its source, or raise the limit that keyval quota list shows with keyval quota set"},
	{"shortage", Warning, "the quota, disk space or file descriptors are running out", "give NODE more capacity"},
	{"raft-unreachable", Warning, "a node cannot reach another at its Raft address, which it needs to win an election", "check that address (-raddr-adv) and the firewalls between the two"},
	{"unheard", Warning, "the leader has no Raft contact with a member that responds over HTTP", "allow Raft traffic between NODE and the other nodes in both directions"},
	{"not-ready", Warning, "a member is running but not serving requests", "if this persists, check the log of NODE"},
	{"http-unreachable", Warning, "a node cannot reach another at its HTTP address", "check that address (-haddr-adv) and the firewalls between the two"},
	{"throttled", Warning, "a member refuses requests because clients exceed the rate limit", "slow the clients down, or raise max_requests_per_second or max_requests_at_once with keyval settings"},
	{"joining", Warning, "a node has been joining for more than ten minutes", "check the log of NODE, or remove it with keyval members remove NODE"},
	{"announced", Warning, "a member was added with etcdctl member add more than ten minutes ago, and has not joined", "start it, or remove it with etcdctl member remove"},
	{"behind", Warning, "a member is many log entries behind, or has been catching up for several seconds", "check the disk, CPU and network of NODE"},
	{"ahead", Warning, "a member has applied entries that the leader has not committed: the leader is new and slow, or they are another cluster's", "if this persists, save the data of NODE with keyval backup -stale, stop it, and run keyval rejoin DIR there"},
	{"archive-behind", Warning, "an archive lacks more than five minutes beyond its interval, which would be lost with the cluster, or has had no archiver for five minutes after a restore", "start its archiver, or check its log; if the archive is retired, or this cluster is a copy for tests, run keyval archive forget URL instead"},
	{"archive-failing", Warning, "an archiver reports an error, such as a failed upload, or restore points that have vanished", "check the archiver's log, and the store's credentials and free space"},
	{"archive-unverified", Warning, "an archive has failed its last verification, or has had none for a week", "run keyval archive verify URL every night; if it fails, take a backup with keyval backup"},
	{"archive-gap", Warning, "a period within the last day cannot be restored from an archive", "see keyval archive list URL for what can be restored, and the archiver's log for the cause"},
	{"two-voters", Warning, "there are two voters, and the loss of either stops all writes", "add a third node"},
	{"certificate-ends", Warning, "a certificate or its CA is in the last tenth of its lifetime", "issue NODE a new certificate: see keyval cert issue -h"},
	{"clock", Warning, "clocks differ by more than a second: tokens and certificates expire early or late, and logs cannot be correlated", "run a time service, such as chrony, on every machine"},
	{"history-ahead", Warning, "the time of the history is ahead of all members' clocks, because a leader's clock was ahead", "run a time service, such as chrony, on every machine; the history then follows the leader's clock, once all members are upgraded; until then, select changes by revision"},
	{"unsafe-store", Warning, "a custom log store seems not to sync its appends, or fails when its log is truncated", "test the store with the conformance kits, including their power cuts, or move to another with keyval log migrate"},
	{"slow-log", Warning, "a member's log store currently averages more than 25 ms per write", "check what else uses the disk of NODE; keyval doctor DIR measures it"},
	{"slow-disk", Warning, "the data directory's disk takes more than 25 ms per log write", "use a disk that syncs faster; keyval bench -log-stores gives a detailed comparison"},
	{"failing", Warning, "a member fails at least a tenth of its requests", "check the errors that clients receive, and the load and the log of NODE"},
	{"snapshot-overdue", Warning, "a snapshot is long overdue, and the log keeps growing", "check the log of NODE for the cause: the disk may be full"},
	{"memory", Warning, "a node uses more than 90% of its memory limit", "give NODE more memory, or lower the quota"},
	{"heartbeats", Warning, "members have different heartbeat timeouts, which can cause needless elections", "start all members with the same -heartbeat-timeout"},
	{"format-not-held", Warning, "a member's -max-format is not the cluster's format: the data is already newer, or can still become newer", "if the upgrade is complete, restart NODE without -max-format or KEYVAL_MAX_FORMAT; an earlier release can only restore a backup of its own format, which keyval backup verify shows"},
	{"raft-version", Warning, "a member is built with another hashicorp/raft than the one whose faults keyval corrects", "select keyval's version of hashicorp/raft in the program's go.mod, with a replace directive if necessary, and rebuild it"},
	{"open-port", Warning, "a port is reachable from other machines without authentication", "secure the cluster with keyval secure, or restrict it to a trusted network and pass -ignore open-port"},
	{"peer-port-root", Warning, "authentication is enabled, but access to the peer port amounts to root, as in etcd", "give the peer port a CA of its own with --peer-trusted-ca-file, or let only members reach it and pass -ignore peer-port-root"},
	{"data-readable", Warning, "other users on the machine can read the data", "run chmod -R go= on the data directory"},
	{"network-disk", Warning, "the data directory is on a network file system, whose locks and syncs may be unreliable", "use a local disk"},

	{"one-voter", Note, "there is one voter, and losing its disk loses all data", "add two more nodes, or make backups"},
	{"even-voters", Note, "the number of voters is even, so the last one adds no fault tolerance", "add a voter, or remove one"},
	{"drained", Note, "a member is drained, as for maintenance", "unless it should never lead, run keyval members undrain NODE after the maintenance"},
	{"versions", Note, "members run different releases", "finish the upgrade"},
	{"format-held", Note, "-max-format keeps the data readable by an earlier release, and newer features wait", "once you no longer need to return to that release, restart each node without -max-format or KEYVAL_MAX_FORMAT"},
	{"backend", Note, "a custom log store or transport lacks an optional feature", "implement the interface that the finding names, or accept the cost and pass -ignore backend"},
	{"few-files", Note, "a node's open file limit is low, which limits its connections", "raise the limit (LimitNOFILE, ulimit -n)"},
	{"quota-over-memory", Note, "the quota lets the state outgrow the memory of a node", "lower it with keyval settings quota_bytes=SIZE, or give NODE more memory"},
	{"compacted-readable", Note, "a compaction does not end access to older versions, as it does in etcd, because the journal keeps them", "reserve them for root with keyval settings hide_compacted=1, or keep this with hide_compacted=0"},
	{"clock-free", Note, "this machine's clock is not synchronized", "run a time service, such as chrony"},
	{"faster-store", Note, "another log store is at least twice as fast on this disk", "to switch to it, see keyval log migrate -h"},
	{"etcd-files", Note, "etcd's files from before a conversion use disk space, and hold values that a purge does not remove", "once you do not want to return to them, delete member/etcd in the data directory of NODE"},
	{"set-aside", Note, "files from before a rejoin use disk space, hold values that a purge does not remove, and keep -auto-rejoin from acting", "on the machine of NODE, keyval doctor DIR says whether they are safe to delete"},
	{"old-log", Note, "the log from before a migration still uses disk space", "stop the node, and remove the old log with keyval log migrate -prune DIR"},
}
