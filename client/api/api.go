// Package api defines the wire types of keyval's HTTP API, shared by the server and its
// clients. Field names are stable: fields may be added, but are never renamed.
package api

import "time"

// Headers that keyval sets on its responses.
const (
	// HeaderRevision is the revision that the response reflects.
	HeaderRevision = "Keyval-Revision"
	// HeaderTerm is the Raft term of the node that responded, or that requests a [ReadIndex].
	HeaderTerm = "Keyval-Term"
	// HeaderNode is the id of the node that answered.
	HeaderNode = "Keyval-Node"
	// HeaderCluster is the id of the responding node's cluster. In a request it names the
	// intended cluster, and nodes of other clusters refuse the request.
	HeaderCluster = "Keyval-Cluster"
	// HeaderConsistency is the level that a read was served at. In a request, its only value is
	// DefaultConsistency.
	HeaderConsistency = "Keyval-Consistency"
	// DefaultConsistency says that the level in a read's query is only the client's default. A node
	// whose own default is stale then serves a stale read.
	DefaultConsistency = "default"
	// HeaderStale is the maximum age of a stale read, in milliseconds: the read includes every
	// write acknowledged before then. The header is absent if the node does not know the age.
	HeaderStale = "Keyval-Stale-Ms"
	// HeaderForwardedBy is the id of the node that forwarded a request. A
	// request that carries it is not forwarded again.
	HeaderForwardedBy = "Keyval-Forwarded-By"
	// HeaderForwardedIn is the id of the cluster that the forwarding node belongs
	// to. A node of another cluster does not serve the request.
	HeaderForwardedIn = "Keyval-Forwarded-In"
	// HeaderEncoding is "base64" if the value in a JSON response is base64-encoded because it
	// is not UTF-8. The header is absent otherwise.
	HeaderEncoding = "Keyval-Encoding"
	// HeaderKeyEncoding is like HeaderEncoding, for the key.
	HeaderKeyEncoding = "Keyval-Key-Encoding"
)

// Node is a member of the cluster with its advertised addresses.
type Node struct {
	ID       string `json:"id"`
	RaftAddr string `json:"raft_addr"`
	HTTPAddr string `json:"http_addr"`
	// State is "leader", "follower", "candidate" or "shutdown". It is set only for the
	// responding node.
	State string `json:"state,omitempty"`
}

// Status is the response to GET /status.
type Status struct {
	Node           Node   `json:"node"`
	Leader         *Node  `json:"leader"`
	Term           uint64 `json:"term"`
	CommitIndex    uint64 `json:"commit_index"`
	AppliedIndex   uint64 `json:"applied_index"`
	Revision       uint64 `json:"revision"`
	Keys           uint64 `json:"keys"`
	Checksum       string `json:"checksum"` // of the whole state at AppliedIndex; empty while being computed
	ClusterID      string `json:"cluster_id"`
	LogStore       string `json:"log_store"`
	Transport      string `json:"transport"`
	Version        string `json:"version"`
	CommandVersion uint32 `json:"command_version"`
	MinVersion     uint32 `json:"min_command_version"`
	// MaxFormat is the node's -max-format, if it has one. While it is a member, MinVersion does not
	// rise above that. It may have done so before.
	MaxFormat uint32 `json:"max_format,omitempty"`
	// CaughtUp reports whether the node has applied everything that was committed when it
	// started.
	CaughtUp bool `json:"caught_up"`
	// PurgePending reports whether the node's log or snapshots may still hold versions that
	// were purged up to AppliedIndex.
	PurgePending bool `json:"purge_pending,omitempty"`
	// CannotScrub reports that the node's log store cannot erase deleted entries from its files,
	// so that purged versions may remain there.
	CannotScrub bool `json:"cannot_scrub,omitempty"`
	// HeartbeatTimeoutMS should be the same on all nodes: reads of the level "leader"
	// rely on it.
	HeartbeatTimeoutMS int64 `json:"heartbeat_timeout_ms,omitempty"`
	// DivergedFrom lists the members whose state differed from this node's at the same applied
	// index.
	DivergedFrom  []string `json:"diverged_from,omitempty"`
	UptimeSeconds int64    `json:"uptime_seconds"`
	// HistoryTime is the time of the newest log entry that the node has applied. It is absent
	// until all members record times.
	HistoryTime time.Time `json:"history_time,omitzero"`
	// Leaderships lists the latest leader changes that the node has seen since it started,
	// newest first.
	Leaderships []Leadership `json:"leaderships,omitempty"`
	// Shadow describes the log store on trial next to LogStore, if any.
	Shadow *Shadow `json:"shadow,omitempty"`
	// Usage is the node's resource usage.
	Usage *Usage `json:"usage,omitempty"`
	// Archives are the cluster's continuous backups, as of AppliedIndex.
	Archives []ArchiveStatus `json:"archives,omitempty"`
}

// Usage is a node's resource usage and limits.
type Usage struct {
	// StateBytes is the size of all keys, values and leases, and QuotaBytes its limit, or 0
	// for none. HistoryBytes is the additional size of older versions.
	StateBytes   uint64 `json:"state_bytes"`
	QuotaBytes   uint64 `json:"quota_bytes"`
	HistoryBytes uint64 `json:"history_bytes"`
	// HistoryLimitBytes and HistoryLimitRevisions are the limits on the history that are in
	// effect; 0 revisions means no limit. They can exceed the [Settings] while HistoryHeld is
	// set, which means that the history is kept for a client that compacts it.
	HistoryLimitBytes     uint64 `json:"history_limit_bytes"`
	HistoryLimitRevisions uint64 `json:"history_limit_revisions"`
	HistoryHeld           bool   `json:"history_held,omitempty"`
	// JournalBytes is the size of the changes that are kept beyond the history.
	JournalBytes uint64 `json:"journal_bytes"`
	// MemoryLimitBytes is the memory that the node may use, including a limit from GOMEMLIMIT. It is
	// absent if unknown.
	MemoryLimitBytes uint64 `json:"memory_limit_bytes,omitempty"`
	// LogBytes and SnapshotBytes are disk usage, measured every five seconds. FreeBytes is the
	// free disk space, or nil if unknown.
	LogBytes      uint64  `json:"log_bytes"`
	SnapshotBytes uint64  `json:"snapshot_bytes"`
	FreeBytes     *uint64 `json:"free_bytes,omitempty"`
	// EtcdBytes is the size of the files that etcd left in the data directory before a conversion.
	// A purge does not reach them.
	EtcdBytes uint64 `json:"etcd_bytes,omitempty"`
	// SetAsideBytes is the size of the files that keyval rejoin has set aside in the data directory.
	// A purge does not reach them either.
	SetAsideBytes uint64 `json:"set_aside_bytes,omitempty"`
	// OpenFiles includes connections, and is absent if unknown. OpenFilesLimit is absent if
	// there is no limit.
	OpenFiles      uint64 `json:"open_files,omitempty"`
	OpenFilesLimit uint64 `json:"open_files_limit,omitempty"`
	// Warnings name resources that are running out and members that the leader has not heard
	// from for a long time, with remedies.
	Warnings []string `json:"warnings,omitempty"`
	// WarningDetails has the code and the arguments of each of Warnings.
	WarningDetails []Warning `json:"warning_details,omitempty"`
	// QuotaFullSeconds is when the quota will be full at the rate of the last minute. It is absent if
	// the state does not grow, or uses less than a quarter of the quota.
	QuotaFullSeconds int64 `json:"quota_full_seconds,omitempty"`
	// Prefixes name the cause of a warning about the quota, and prefixes that are at their own limits.
	Prefixes []PrefixWarning `json:"prefixes,omitempty"`
	// Requests counts the requests of the last few seconds; nil if unknown.
	Requests *RecentRequests `json:"requests,omitempty"`
}

// RecentRequests counts the requests that a node received in the last Seconds.
type RecentRequests struct {
	Seconds int64 `json:"seconds"`
	// Total counts reads and writes of data, and Failed those with a status of 500 or above.
	Total  uint64 `json:"total"`
	Failed uint64 `json:"failed"`
	// RateLimited counts the requests of any kind that the rate limit refused.
	RateLimited uint64 `json:"rate_limited"`
	// LeaderChanged reports whether the node lost or changed its leader in that time.
	LeaderChanged bool `json:"leader_changed,omitempty"`
}

// Shadow describes a log store that mirrors the primary one and is compared with it. All
// counts are since the node started.
type Shadow struct {
	LogStore string `json:"log_store"`
	// On is false once the shadow was switched off; Reason says why.
	On     bool   `json:"on"`
	Reason string `json:"reason,omitempty"`
	// Writes counts mirrored writes, Reads counts compared reads, and Skipped counts reads
	// that could not be compared.
	Writes  uint64 `json:"writes"`
	Reads   uint64 `json:"reads"`
	Skipped uint64 `json:"skipped_reads"`
	// Differences counts the reads whose results differed; Examples holds the first few.
	Differences uint64   `json:"differences"`
	Examples    []string `json:"examples,omitempty"`
	// Waiting is the number of calls by which the shadow lags.
	Waiting int `json:"waiting"`
	// Latency compares the two stores for each kind of call: "append", "truncate", "vote" and
	// "read".
	Latency map[string]ShadowLatency `json:"latency"`
	// Sync says in words whether the shadow seems to sync its appends. If it does not, its latency is no
	// merit. Sync is empty for the built-in stores on disk, which do.
	Sync string `json:"sync,omitempty"`
}

// ShadowLatency holds the latencies of the primary and the shadow log store.
type ShadowLatency struct {
	Primary Latency `json:"primary"`
	Shadow  Latency `json:"shadow"`
}

// Latency is how long calls took, in milliseconds.
type Latency struct {
	Count uint64  `json:"count"`
	P50   float64 `json:"p50_ms"`
	P99   float64 `json:"p99_ms"`
}

// Member is one row of GET /cluster.
type Member struct {
	ID       string `json:"id"`
	RaftAddr string `json:"raft_addr"`
	HTTPAddr string `json:"http_addr"`
	// Role is "leader", "voter" or "nonvoter".
	Role string `json:"role"`
	// Joining reports whether a nonvoter is still catching up. It then becomes a voter, unless
	// it asked to join as a nonvoter.
	Joining bool `json:"joining,omitempty"`
	// Drained reports whether the member avoids leadership while another member can lead.
	Drained bool `json:"drained,omitempty"`
	// LastContactMS is how long ago the leader last heard from the member, in milliseconds. It
	// is 0 for the leader itself, and null if there was no contact yet or the response is not
	// from the leader.
	LastContactMS *int64 `json:"last_contact_ms"`
	LogStore      string `json:"log_store"`
	Transport     string `json:"transport"`
	// Incarnation distinguishes the data directories that one id has had, in hexadecimal;
	// empty if unknown.
	Incarnation string `json:"incarnation,omitempty"`
}

// Cluster is the response to GET /cluster.
type Cluster struct {
	ClusterID string   `json:"cluster_id"`
	Term      uint64   `json:"term"`
	Leader    string   `json:"leader"`
	Members   []Member `json:"members"`
	// HTTPS reports whether the members serve HTTPS. It is false if a proxy terminates TLS for
	// them.
	HTTPS bool `json:"https,omitempty"`
	// Warnings name the members that are behind, that the leader has not heard from for a long
	// time, or that were announced long ago and have not joined, with remedies.
	Warnings []string `json:"warnings,omitempty"`
	// WarningDetails has the code and the arguments of each of Warnings.
	WarningDetails []Warning `json:"warning_details,omitempty"`
}

// JoinRequest is the body of POST /join. ID and Addr are required.
type JoinRequest struct {
	ID string `json:"id"`
	// Addr is the Raft address that peers reach the node at.
	Addr           string `json:"addr"`
	HTTPAddr       string `json:"http_addr,omitempty"`
	ClusterID      string `json:"cluster_id,omitempty"`
	Incarnation    string `json:"incarnation,omitempty"`
	LogStore       string `json:"log_store,omitempty"`
	Transport      string `json:"transport,omitempty"`
	CommandVersion uint32 `json:"command_version,omitempty"`
	// Announce asks for admission and an immediate 202 response, before the node is reachable.
	// Without it, the response comes once the node has caught up and, unless it is a nonvoter,
	// been promoted.
	Announce bool `json:"announce,omitempty"`
	// Nonvoter makes a new node join without a vote. An existing member keeps its role.
	Nonvoter bool `json:"nonvoter,omitempty"`
	// EncryptionChange is the last change of [Encryption] that the node has applied.
	EncryptionChange uint64 `json:"encryption_change,omitempty"`
	// EtcdID is the id that the node had as a member of etcd, in hexadecimal.
	EtcdID string `json:"etcd_id,omitempty"`
	// PeerURLs and ClientURLs are what etcd's API lists for the node, separated by commas.
	PeerURLs   string `json:"peer_urls,omitempty"`
	ClientURLs string `json:"client_urls,omitempty"`
}

// JoinResponse is the response to POST /join.
type JoinResponse struct {
	ClusterID string `json:"cluster_id"`
	ID        string `json:"id"`
	// Role is "nonvoter" until the node has caught up, then "voter" unless it joined as a
	// nonvoter.
	Role   string `json:"role"`
	Leader *Node  `json:"leader"`
}

// RemoveResponse is the response to DELETE /cluster/{id}.
type RemoveResponse struct {
	ID string `json:"id"`
}

// ReadIndex is the response to GET /read-index, which nodes send to the leader. A state that
// has applied Index includes everything that was committed at the time of the request.
type ReadIndex struct {
	Index uint64 `json:"index"`
}

// Checksums is the response to GET /checksums, which nodes use to compare their states. It
// maps applied indexes to checksums like that in [Status].
type Checksums struct {
	NodeID         string            `json:"node_id"`
	ClusterID      string            `json:"cluster_id"`
	CommandVersion uint32            `json:"command_version"`
	Checksums      map[uint64]string `json:"checksums"`
}

// WriteResponse is the response to POST /key, PUT and DELETE /key/{k}, and DELETE /keys.
type WriteResponse struct {
	// Revision is the store revision after the write.
	Revision uint64 `json:"revision"`
	// Deleted is the number of keys that a delete removed.
	Deleted *uint64 `json:"deleted,omitempty"`
	// Previous holds the previous versions if the query has prev=true; nil if there were none.
	Previous *[]KeyValue `json:"previous,omitempty"`
}

// Liveness is the response to GET /healthz.
type Liveness struct {
	Live bool `json:"live"`
}

// Check is one line of GET /readyz.
type Check struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Reason string `json:"reason,omitempty"`
}

// Readiness is the response to GET /readyz, with 200 or 503.
type Readiness struct {
	Ready  bool    `json:"ready"`
	Checks []Check `json:"checks"`
}

// Problem is an error response, in the format of RFC 9457 problem details.
type Problem struct {
	Type   string `json:"type"`
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail,omitempty"`
	// Code is stable and meant for programs. It is one of the constants such as [CodeKeyNotFound].
	Code string `json:"code"`
	// Outcome is "unknown" if a write may have been applied or may still be.
	Outcome string `json:"outcome,omitempty"`
	// Leader is the node to ask instead, if known.
	Leader *Node `json:"leader,omitempty"`
	// OldestRevision is the oldest revision that can be read and watched. It is set if the
	// request asked for an older one.
	OldestRevision uint64 `json:"oldest_revision,omitempty"`
	// NewestRevision is the cluster's newest revision. It is set if the request asked for a
	// newer one, which means that the cluster was replaced or restored to an older state.
	NewestRevision *uint64 `json:"newest_revision,omitempty"`
	// Begin is where the history begins. It is set if the request named an earlier moment.
	Begin *Moment `json:"begin,omitempty"`
	// Count is the number of keys that prevent a revert. Keys holds the first hundred, encoded
	// as Encoding says; [Problem.KeyNames] decodes them.
	Count    int       `json:"count,omitempty"`
	Keys     *[]string `json:"keys,omitempty"`
	Encoding string    `json:"encoding,omitempty"`
}

// ProblemType is the media type of a [Problem].
const ProblemType = "application/problem+json"

// LeadRequest is the body of POST /leader and its response.
type LeadRequest struct {
	// ID is the member that should lead or, in the response, now leads. Empty means any member
	// but the current leader.
	ID string `json:"id,omitempty"`
}
