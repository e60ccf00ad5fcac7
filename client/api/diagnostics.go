package api

import (
	"time"
)

// Leadership is a period in which a node knew of one leader, or of none. It lasts until the
// next one begins.
type Leadership struct {
	// Leader is a member's id; empty if there was no leader.
	Leader string    `json:"leader"`
	Term   uint64    `json:"term"`
	Since  time.Time `json:"since"` // by the node's clock
}

// Overview is the response to GET /overview: the status of all members, as collected by one
// node, and any problems found.
type Overview struct {
	// NodeID is the node that collected the overview, and At is the time on its clock.
	NodeID string    `json:"node_id"`
	At     time.Time `json:"at"`
	// Cluster is as in GET /cluster.
	Cluster Cluster `json:"cluster"`
	// Members are in the same order as in Cluster.
	Members []MemberOverview `json:"members"`
	// Findings lists problems, most severe first.
	Findings []Finding `json:"findings"`
	// Health summarizes the findings.
	Health Health `json:"health,omitzero"`
}

// Health summarizes the findings about a cluster or a member. Its texts are for display, and may
// change between releases.
type Health struct {
	// Severity is "ok", "warning" or "critical".
	Severity string `json:"severity"`
	// Title is one line for a cluster, and a short label for a member.
	Title  string `json:"title"`
	Detail string `json:"detail,omitempty"`
	// Isolated reports that the collecting node reaches no other member, so the others may see a
	// different state.
	Isolated bool `json:"isolated,omitempty"`
}

// MemberOverview is what a member reports about itself. Parts that it did not report are nil.
type MemberOverview struct {
	ID string `json:"id"`
	// Error is why the member did not respond to the collecting node, or empty.
	Error     string     `json:"error,omitempty"`
	Status    *Status    `json:"status,omitempty"`
	Readiness *Readiness `json:"readiness,omitempty"`
	// Appends is the latency of log writes since the member started.
	Appends *Latency `json:"appends,omitempty"`
	// Health summarizes the findings about the member.
	Health Health `json:"health,omitzero"`
}

// Finding is a problem and its remedy.
type Finding struct {
	// Severity is "critical", "warning" or "note".
	Severity string `json:"severity"`
	// Code is stable, and the same as in keyval doctor.
	Code string `json:"code"`
	// Node is the affected member, or empty for the whole cluster.
	Node    string `json:"node,omitempty"`
	Message string `json:"message"`
	Remedy  string `json:"remedy"`
}

// Diagnostics is the response to GET /diagnostics: facts that only the node itself can find
// out.
type Diagnostics struct {
	NodeID string `json:"node_id"`
	// ReceivedAt and AnsweredAt are when the request arrived and the response left, by the
	// node's clock. A client that records its own send and receive times can estimate the
	// clock offset.
	ReceivedAt time.Time `json:"received_at"`
	AnsweredAt time.Time `json:"answered_at"`

	Peers        []PeerReach   `json:"peers"`
	Ports        []Port        `json:"ports"`
	Certificates []Certificate `json:"certificates"`
	// Snapshot is the newest snapshot, or nil.
	Snapshot *Snapshot `json:"snapshot,omitempty"`
	// SnapshotDueSeconds is how long a snapshot has been overdue. The node checks whether one
	// is due every SnapshotIntervalSeconds.
	SnapshotDueSeconds      int64 `json:"snapshot_due_seconds"`
	SnapshotIntervalSeconds int64 `json:"snapshot_interval_seconds"`
	// SnapshotError says why the node can neither read its newest snapshot nor replace it.
	SnapshotError string `json:"snapshot_error,omitempty"`
	// Yielded says why the node has given up leadership because of its disk, until that recovers.
	Yielded string `json:"yielded,omitempty"`
	// CompactedReadable reports that users can read versions from before a compaction, although the
	// cluster's clients may expect otherwise, and that [Settings.HideCompacted] was never set.
	CompactedReadable bool `json:"compacted_readable,omitempty"`
	// BuildWarnings says what the node's custom backends lack, and whether its hashicorp/raft is untested.
	BuildWarnings []Warning `json:"build_warnings,omitempty"`

	// MemoryBytes is the memory that the process uses, and MemoryLimitBytes the limit of the
	// machine or container; 0 if unknown.
	MemoryBytes      uint64 `json:"memory_bytes"`
	MemoryLimitBytes uint64 `json:"memory_limit_bytes,omitempty"`

	OS        string `json:"os"`
	Arch      string `json:"arch"`
	GoVersion string `json:"go_version"`
	CPUs      int    `json:"cpus"`
}

// PeerReach reports whether the node can reach another member at each of its addresses. An
// empty error means that it can.
type PeerReach struct {
	ID        string `json:"id"`
	HTTPAddr  string `json:"http_addr"`
	RaftAddr  string `json:"raft_addr"`
	HTTPError string `json:"http_error,omitempty"`
	RaftError string `json:"raft_error,omitempty"`
	// RaftTimedOut reports that RaftError is a timeout.
	RaftTimedOut bool `json:"raft_timed_out,omitempty"`
}

// Port is a port that the node listens on: "http", "raft" or "metrics".
type Port struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	// Encrypted reports whether the port refuses plain text, and Authenticated whether it
	// requires credentials.
	Encrypted     bool `json:"encrypted"`
	Authenticated bool `json:"authenticated"`
	// GrantsRoot reports that authentication is enabled, but that a peer at this port can act as
	// any user, and that the port cannot tell nodes from clients.
	GrantsRoot bool `json:"grants_root,omitempty"`
}

// Certificate is a certificate that the node presents on the named port.
type Certificate struct {
	Port      string    `json:"port"`
	NotBefore time.Time `json:"not_before"`
	NotAfter  time.Time `json:"not_after"`
	// AuthorityNotAfter is when its authority expires, or nil if unknown.
	AuthorityNotAfter *time.Time `json:"authority_not_after,omitempty"`
	// Renewed reports whether the cluster renews it automatically.
	Renewed bool `json:"renewed"`
}

// Snapshot describes a snapshot of a node's state.
type Snapshot struct {
	Index uint64 `json:"index"`
	// At is nil where the time is not known.
	At *time.Time `json:"at,omitempty"`
}
