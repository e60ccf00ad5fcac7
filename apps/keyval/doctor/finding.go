package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Severity is how grave a finding is.
type Severity string

const (
	// Critical is what is broken, or breaks with the next fault.
	Critical Severity = "critical"
	// Warning is what somebody should mend soon.
	Warning Severity = "warning"
	// Note is what is good to know, and may be meant so.
	Note Severity = "note"
)

// A Finding is one thing that is wrong, and what to do about it.
type Finding struct {
	Severity Severity `json:"severity"`
	// Code is that of a [Condition], and stable.
	Code string `json:"code"`
	// Node is the member that it is about, or [ThisMachine]; empty for the cluster.
	Node    string `json:"node,omitempty"`
	Message string `json:"message"`
	Remedy  string `json:"remedy"`
}

// ThisMachine is the Node of what was found where the doctor runs.
const ThisMachine = "this machine"

// Unknown is what could not be found out, and why.
type Unknown struct {
	Node string `json:"node,omitempty"`
	What string `json:"what"`
	Why  string `json:"why"`
}

// A Report is all that there is to say.
type Report struct {
	ClusterID string     `json:"cluster_id,omitempty"`
	Members   []string   `json:"members"` // that were looked at, also those that do not answer
	Findings  []Finding  `json:"findings"`
	Unknown   []Unknown  `json:"unknown"`
	LogStores []LogSpeed `json:"log_stores,omitempty"` // on this machine's disk
}

// NewReport returns one that has nothing to say yet.
func NewReport() *Report {
	return &Report{Members: []string{}, Findings: []Finding{}, Unknown: []Unknown{}}
}

// add notes a finding of the condition with that code.
func (r *Report) add(code, node, format string, args ...any) {
	c := Conditions[slices.IndexFunc(Conditions, func(c Condition) bool { return c.Code == code })]
	remedy := c.Remedy
	if node != "" {
		remedy = strings.ReplaceAll(remedy, "NODE", node)
	}
	r.Findings = append(r.Findings, Finding{c.Severity, code, node, fmt.Sprintf(format, args...), remedy})
}

// advise is add for what a node itself says, as "reason: advice".
func (r *Report) advise(code, node, words string) {
	reason, advice, found := strings.Cut(words, ": ")
	r.add(code, node, "%s", reason)
	if found {
		r.Findings[len(r.Findings)-1].Remedy = advice
	}
}

// missing notes what could not be found out of this machine.
func (r *Report) missing(what, why string) {
	r.Unknown = append(r.Unknown, Unknown{ThisMachine, what, why})
}

// Finish leaves out what is known and accepted, by its codes, and puts the gravest first.
func (r *Report) Finish(ignored []string) {
	r.Findings = slices.DeleteFunc(r.Findings, func(f Finding) bool { return slices.Contains(ignored, f.Code) })
	gravity := make(map[string]int)
	for i, c := range Conditions {
		gravity[c.Code] = i
	}
	slices.SortStableFunc(r.Findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(gravity[a.Code], gravity[b.Code]), cmp.Compare(a.Node, b.Node))
	})
	slices.SortStableFunc(r.Unknown, func(a, b Unknown) int { return cmp.Compare(a.Node, b.Node) })
}

// NeedsSomebody says whether there is more than notes.
func (r *Report) NeedsSomebody() bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Severity != Note })
}

// A Condition is a kind of finding.
type Condition struct {
	Code     string
	Severity Severity
	// When says what is wrong then.
	When string
	// Remedy is what to do. NODE stands for the member that it is about.
	Remedy string
}

// Conditions are all that can be found, the gravest first.
var Conditions = []Condition{
	{"no-leader", Critical, "nobody leads, so nobody can write", "start members until a majority answers; if it is lost for good, keyval recover -h tells how to go on"},
	{"state", Critical, "the state of a member is damaged, or differs from that of others after the same writes", "stop NODE, empty its data directory and let it join again"},
	{"log-store", Critical, "the log store of a member does not answer in time", "look for a failing disk at NODE (dmesg), and restart it elsewhere if there is one"},
	{"no-majority-to-spare", Critical, "so many voters are silent that none of the others may fail", "bring the silent ones back, or replace them"},
	{"no-answer", Critical, "a member does not answer", "look at the machine and the log of NODE and start it; if it is lost for good, keyval members remove NODE"},
	{"quota-full", Critical, "the quota is used up, and writes that add something are refused", "delete keys, or raise the quota with keyval settings quota_bytes=SIZE"},
	{"certificate-ended", Critical, "a certificate or its authority has ended, and others refuse the node", "give NODE a new one: keyval cert issue -h"},
	{"disk-hangs", Critical, "a write to the disk of the data directory does not come back", "look for a failing disk (dmesg), and move the node"},
	{"secrets-readable", Critical, "others on the machine can read the node's private keys or tokens", "chmod -R go= on the data directory, and replace what may have been read: keyval cert rotate -h"},
	{"wrong-owner", Critical, "files of the data directory belong to another user than the directory, as after a start by root", "chown -R the data directory to the user that runs keyval"},
	{"volatile-disk", Critical, "the data directory is in memory, and gone when the machine restarts", "use a directory on a disk"},

	{"shortage", Warning, "a quota, a disk or the open files run out", "give NODE more room"},
	{"not-ready", Warning, "a member is there and does not serve yet, or no more", "look at the log of NODE if that lasts"},
	{"unheard", Warning, "the leader has not heard a member by Raft for a while, though it answers HTTP", "let the other nodes reach the Raft port of NODE, and it theirs"},
	{"http-unreachable", Warning, "a node does not reach another at its HTTP address", "check that address (-haddr-adv) and the firewalls between the two"},
	{"raft-unreachable", Warning, "a node does not reach another at its Raft address, which it needs to be elected", "check that address (-raddr-adv) and the firewalls between the two"},
	{"joining", Warning, "a node has been joining for more than ten minutes", "look at the log of NODE, or take it out with keyval members remove NODE"},
	{"behind", Warning, "a member is many log entries behind", "look at the disk, the processor and the network of NODE"},
	{"two-voters", Warning, "there are two voters, and the loss of either stops all writes", "let a third node join"},
	{"certificate-ends", Warning, "a certificate, or its authority, ends in the last tenth of its time", "give NODE a new one: keyval cert issue -h"},
	{"clock", Warning, "clocks differ by more than a second: tokens and certificates end early or late there, and logs cannot be compared", "have every machine run a time service, such as chrony"},
	{"slow-log", Warning, "the log store of a member takes more than 25 ms for a write at the moment, on average", "look at what else uses the disk of NODE; keyval doctor DIR measures it"},
	{"slow-disk", Warning, "the disk of the data directory takes more than 25 ms for a write of the log", "use a disk that syncs faster; keyval bench -log-stores compares more closely"},
	{"snapshot-overdue", Warning, "a snapshot is due for long, and the log grows", "look for the reason in the log of NODE: the disk may be full"},
	{"memory", Warning, "a node has more than 90 % of the memory that it may have", "give NODE more memory, or lower the quota"},
	{"heartbeats", Warning, "members have different heartbeat timeouts, on which reads of the level leader rely", "start all with the same -heartbeat-timeout"},
	{"open-port", Warning, "a port that other machines reach serves whoever reaches it", "secure the cluster with keyval secure, or keep it to a trusted network and say -ignore open-port"},
	{"data-readable", Warning, "others on the machine can read the data", "chmod -R go= on the data directory"},
	{"network-disk", Warning, "the data directory is on a network file system, whose locks and syncs may not hold", "use a local disk"},

	{"one-voter", Note, "there is one voter, and with its disk all is lost", "let two others join, or make backups"},
	{"even-voters", Note, "the number of voters is even, and survives no more losses than one voter less", "let another join, or remove one"},
	{"drained", Note, "a member is kept from leading, as for maintenance", "when that is over: keyval members undrain NODE"},
	{"versions", Note, "members run different releases", "finish the upgrade"},
	{"few-files", Note, "a node may open few files, and so take few connections", "raise the limit (LimitNOFILE, ulimit -n)"},
	{"quota-over-memory", Note, "the quota lets the state outgrow the memory of a node", "lower it with keyval settings quota_bytes=SIZE"},
	{"clock-free", Note, "nothing keeps the clock of this machine right", "run a time service, such as chrony"},
	{"faster-store", Note, "another log store is at least twice as fast on this disk", "keyval log migrate -h tells how to move to it"},
	{"old-log", Note, "the log from before a migration takes room", "remove it with keyval log migrate -prune DIR"},
}
