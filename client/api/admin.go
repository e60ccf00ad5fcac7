package api

// MemberChange is the body of PATCH /cluster/{id}; set one of its fields. The response is the
// updated [Member].
type MemberChange struct {
	// Drained keeps the member from leading while another member can.
	Drained *bool `json:"drained,omitempty"`
	// Votes sets whether the member counts toward the quorum. A nonvoter still replicates all
	// writes and serves reads.
	Votes *bool `json:"votes,omitempty"`
}

// Settings are the cluster-wide settings. GET /settings returns all of them. PATCH /settings
// changes those that are not nil.
type Settings struct {
	// HistoryRevisions is how many recent revisions can be read and watched, and HistoryBytes
	// limits the size of the overwritten values that they retain. While a client compacts the
	// history, each applies only if it was set; [Usage] has the limits in effect.
	HistoryRevisions *uint64 `json:"history_revisions,omitempty"`
	HistoryBytes     *uint64 `json:"history_bytes,omitempty"`
	// QuotaBytes limits the total size of keys, values and leases. At the limit, writes that
	// add to it are refused. Zero means no limit.
	QuotaBytes *uint64 `json:"quota_bytes,omitempty"`
	// MaxKeyBytes and MaxValueBytes limit the size of a key and of a value. They can be at
	// most 65,535 bytes and 32 MiB.
	MaxKeyBytes   *uint64 `json:"max_key_bytes,omitempty"`
	MaxValueBytes *uint64 `json:"max_value_bytes,omitempty"`
	// MaxOperations is how many entries each list of a transaction can have.
	MaxOperations *uint64 `json:"max_operations,omitempty"`
	// IdempotencyRequests and IdempotencyBytes limit the number and total size of remembered
	// responses to writes with an Idempotency-Key.
	IdempotencyRequests *uint64 `json:"idempotency_requests,omitempty"`
	IdempotencyBytes    *uint64 `json:"idempotency_bytes,omitempty"`
	// MaxSessions limits the number of sessions.
	MaxSessions *uint64 `json:"max_sessions,omitempty"`
	// MaxRequestsPerSecond limits each client's request rate. MaxRequestsAtOnce limits its
	// requests in flight and, separately, its watches. Zero means no limit. A client is a
	// user, or an address if authentication is disabled.
	MaxRequestsPerSecond *uint64 `json:"max_requests_per_second,omitempty"`
	MaxRequestsAtOnce    *uint64 `json:"max_requests_at_once,omitempty"`
	// RemoveSilentAfterSeconds is how long a member may be unreachable before the leader
	// removes it. Zero means never.
	RemoveSilentAfterSeconds *uint64 `json:"remove_silent_after_seconds,omitempty"`
	// JournalBytes limits the journal, which keeps changes beyond the history. It is absent
	// while a member runs a release without one.
	JournalBytes *uint64 `json:"journal_bytes,omitempty"`
	// ReservePercent is the last part of QuotaBytes, of which no prefix can take more than half. It is at
	// most 50. Its default is 20 if the cluster has Kubernetes' keys, and otherwise 0. It is absent while
	// a member runs a release without it.
	ReservePercent *uint64 `json:"reserve_percent,omitempty"`
	// HideCompacted is 1 if only root may read or revert to versions from before a client's compaction,
	// and otherwise 0. It is absent while a member runs a release without it.
	HideCompacted *uint64 `json:"hide_compacted,omitempty"`
}

// Steps of an [Encryption].
const (
	// EncryptionOff follows each node's flags: plain text, unless they name certificates.
	EncryptionOff = "off"
	// EncryptionAccept accepts plain text and TLS. Nodes call each other in plain text.
	EncryptionAccept = "accept"
	// EncryptionSend also accepts both, but nodes call each other over TLS.
	EncryptionSend = "send"
	// EncryptionRequire refuses plain text. Authentication is enabled after this step.
	EncryptionRequire = "require"
)

// Encryption is the response to GET /encryption. The body of PUT /encryption has only Goal.
// The cluster moves toward the goal one step at a time, once all members have applied the
// previous step.
type Encryption struct {
	Step    string            `json:"step"`
	Goal    string            `json:"goal"`
	Members []EncryptedMember `json:"members"`
	// Change counts the steps that were taken.
	Change uint64 `json:"change,omitempty"`
	// Authorities holds the PEM certificates of the nodes' authorities. It is empty until the
	// responding node has a certificate.
	Authorities string `json:"authorities,omitempty"`
	// CannotChange says why the transport of the responding node cannot take steps. It is empty
	// if it can.
	CannotChange string `json:"cannot_change,omitempty"`
}

// EncryptedMember reports whether a member has applied the current step.
type EncryptedMember struct {
	ID   string `json:"id"`
	Done bool   `json:"done"`
}

// RestoreRequest is the body of POST /restore/{id}, sent after uploading all parts of the
// backup in order with PUT /restore/{id}?offset=N. The response is a [RestoreResponse].
type RestoreRequest struct {
	// Size is the size of the whole backup, in bytes.
	Size uint64 `json:"size"`
	// Access also restores the users, roles and tokens of the backup.
	Access bool `json:"access,omitempty"`
	// Exact keeps none of the cluster's settings and quotas, even if the backup lacks them. Parts that
	// are uploaded with exact=true can exceed the cluster's quota. It needs [ExactRestoreVersion].
	Exact bool `json:"exact,omitempty"`
	// DryRun only checks whether a backup of Size bytes, which takes ExpandedSize bytes in memory, fits
	// in the cluster's quota and its members' memory. It needs no upload.
	DryRun       bool   `json:"dry_run,omitempty"`
	ExpandedSize uint64 `json:"expanded_size,omitempty"`
}

// ExactRestoreVersion is the [Status.MinVersion] from which a restore can be exact.
const ExactRestoreVersion = 10

// RestoreResponse is the response to POST /restore/{id}.
type RestoreResponse struct {
	// Revision is that of the restore, or the newest one in a dry run.
	Revision uint64 `json:"revision"`
	// Leases counts, in a dry run, the leases of all users that the restore would replace.
	Leases *int `json:"leases,omitempty"`
	// Warnings name members whose memory could not be checked, and an exceeded quota.
	Warnings []string `json:"warnings,omitempty"`
}
