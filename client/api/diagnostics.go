package api

import (
	"time"
)

// Leadership is a time for which a node knew who led, or that nobody did. It lasts until the next.
type Leadership struct {
	// Leader is a member's id; empty for nobody.
	Leader string    `json:"leader"`
	Term   uint64    `json:"term"`
	Since  time.Time `json:"since"` // by the node's clock
}

// Overview answers GET /overview: all members as they told one node, and what is wrong with them.
type Overview struct {
	// NodeID is the node that asked the others, and At is when, by its clock.
	NodeID string    `json:"node_id"`
	At     time.Time `json:"at"`
	// Cluster is as in GET /cluster.
	Cluster Cluster `json:"cluster"`
	// Members are in the order of Cluster.
	Members []MemberOverview `json:"members"`
	// Findings are what is wrong, the gravest first.
	Findings []Finding `json:"findings"`
}

// MemberOverview is what a member tells of itself. What it did not tell is nil.
type MemberOverview struct {
	ID string `json:"id"`
	// Error is why it does not answer the node that asked; empty if it does.
	Error     string     `json:"error,omitempty"`
	Status    *Status    `json:"status,omitempty"`
	Readiness *Readiness `json:"readiness,omitempty"`
	// Appends is how long writes of the log took since the member started.
	Appends *Latency `json:"appends,omitempty"`
}

// Finding is one thing that is wrong, and what to do about it.
type Finding struct {
	// Severity is "critical", "warning" or "note".
	Severity string `json:"severity"`
	// Code is stable, and that of keyval doctor.
	Code string `json:"code"`
	// Node is the member that it is about; empty for the cluster.
	Node    string `json:"node,omitempty"`
	Message string `json:"message"`
	Remedy  string `json:"remedy"`
}

// Diagnostics answers GET /diagnostics: what nobody but the node itself can find out.
type Diagnostics struct {
	NodeID string `json:"node_id"`
	// ReceivedAt and AnsweredAt are when the question came and the answer left, by the node's
	// clock. Whoever notes the same for the way there and back can compare that with another.
	ReceivedAt time.Time `json:"received_at"`
	AnsweredAt time.Time `json:"answered_at"`

	Peers        []PeerReach   `json:"peers"`
	Ports        []Port        `json:"ports"`
	Certificates []Certificate `json:"certificates"`
	// Snapshot is the newest; nil for none.
	Snapshot *Snapshot `json:"snapshot,omitempty"`
	// SnapshotDueSeconds is how long a snapshot is due that was not made. One is looked for
	// every SnapshotIntervalSeconds.
	SnapshotDueSeconds      int64 `json:"snapshot_due_seconds"`
	SnapshotIntervalSeconds int64 `json:"snapshot_interval_seconds"`

	// MemoryBytes is what the process has of MemoryLimitBytes, which are those of the machine,
	// or of a container; 0 where that is not known.
	MemoryBytes      uint64 `json:"memory_bytes"`
	MemoryLimitBytes uint64 `json:"memory_limit_bytes,omitempty"`

	OS        string `json:"os"`
	Arch      string `json:"arch"`
	GoVersion string `json:"go_version"`
	CPUs      int    `json:"cpus"`
}

// PeerReach is whether the node reaches another member at both of its addresses. An error is
// absent where it does.
type PeerReach struct {
	ID        string `json:"id"`
	HTTPAddr  string `json:"http_addr"`
	RaftAddr  string `json:"raft_addr"`
	HTTPError string `json:"http_error,omitempty"`
	RaftError string `json:"raft_error,omitempty"`
}

// Port is one that the node listens on: "http", "raft" or "metrics".
type Port struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	// Encrypted says that there is no plain text, and Authenticated that not everybody who
	// reaches the port is served.
	Encrypted     bool `json:"encrypted"`
	Authenticated bool `json:"authenticated"`
}

// Certificate is one that the node shows at the port of that name.
type Certificate struct {
	Port      string    `json:"port"`
	NotBefore time.Time `json:"not_before"`
	NotAfter  time.Time `json:"not_after"`
	// AuthorityNotAfter is when its authority ends; nil where the node does not know that.
	AuthorityNotAfter *time.Time `json:"authority_not_after,omitempty"`
	// Renewed says that the cluster renews it by itself.
	Renewed bool `json:"renewed"`
}

// Snapshot is one of a node's state.
type Snapshot struct {
	Index uint64 `json:"index"`
	// At is nil where the time is not known.
	At *time.Time `json:"at,omitempty"`
}
