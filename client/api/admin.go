package api

// MemberChange is the body of PATCH /cluster/{id}, which has one of its fields. The answer is the
// [Member] as it is then.
type MemberChange struct {
	// Drained keeps the member from leading for as long as another can.
	Drained *bool `json:"drained,omitempty"`
	// Votes says whether the member counts toward a majority. One that does not receives all that
	// is written and serves reads as the others.
	Votes *bool `json:"votes,omitempty"`
}

// Settings are what all members of the cluster share. GET /settings answers with all
// of them; the body of PATCH /settings has those that change, and a nil one stays.
type Settings struct {
	// HistoryRevisions and HistoryBytes are how many of the newest revisions can be
	// read and watched, and how many bytes of replaced values they may keep.
	HistoryRevisions *uint64 `json:"history_revisions,omitempty"`
	HistoryBytes     *uint64 `json:"history_bytes,omitempty"`
	// QuotaBytes is the size of all keys, values and leases from which writes that
	// add to it are refused; 0 for no limit.
	QuotaBytes *uint64 `json:"quota_bytes,omitempty"`
	// MaxKeyBytes and MaxValueBytes are the size of one, at most 65,535 bytes and
	// 32 MiB.
	MaxKeyBytes   *uint64 `json:"max_key_bytes,omitempty"`
	MaxValueBytes *uint64 `json:"max_value_bytes,omitempty"`
	// MaxOperations is how many entries each list of a transaction can have.
	MaxOperations *uint64 `json:"max_operations,omitempty"`
	// IdempotencyRequests and IdempotencyBytes are how many answers to writes with an
	// Idempotency-Key are remembered, and how many bytes of them.
	IdempotencyRequests *uint64 `json:"idempotency_requests,omitempty"`
	IdempotencyBytes    *uint64 `json:"idempotency_bytes,omitempty"`
	// MaxSessions is how many sessions there can be.
	MaxSessions *uint64 `json:"max_sessions,omitempty"`
	// MaxRequestsPerSecond is how many requests each client may send a second, and
	// MaxRequestsAtOnce how many of its requests may be under way, and as many watches
	// beside them; 0 for any number. A client is a user, or an address where nobody has to
	// log in.
	MaxRequestsPerSecond *uint64 `json:"max_requests_per_second,omitempty"`
	MaxRequestsAtOnce    *uint64 `json:"max_requests_at_once,omitempty"`
	// RemoveSilentAfterSeconds is for how long the leader may not hear from a member before it
	// removes it; 0 for ever.
	RemoveSilentAfterSeconds *uint64 `json:"remove_silent_after_seconds,omitempty"`
}

// Steps of an [Encryption].
const (
	// EncryptionOff is as the flags of each node say: plain text, unless they name
	// certificates.
	EncryptionOff = "off"
	// EncryptionAccept takes plain text and TLS. Nodes call each other in plain text.
	EncryptionAccept = "accept"
	// EncryptionSend takes both, too, and nodes call each other with TLS.
	EncryptionSend = "send"
	// EncryptionRequire refuses plain text. Behind it, users are enforced.
	EncryptionRequire = "require"
)

// Encryption answers GET /encryption. The body of PUT /encryption has Goal alone: the cluster
// goes there step by step, and takes each once all members have carried out the one before.
type Encryption struct {
	Step    string            `json:"step"`
	Goal    string            `json:"goal"`
	Members []EncryptedMember `json:"members"`
	// Change counts the steps that were taken.
	Change uint64 `json:"change,omitempty"`
	// Authorities are those that the nodes have their certificates from, in PEM. It is empty
	// until the node that answers has one.
	Authorities string `json:"authorities,omitempty"`
}

// EncryptedMember says whether a member has carried out the present step.
type EncryptedMember struct {
	ID   string `json:"id"`
	Done bool   `json:"done"`
}

// RestoreRequest is the body of POST /restore/{id}, once all parts of the backup were sent with
// PUT /restore/{id}?offset=N, in their order. The answer is a [WriteResponse].
type RestoreRequest struct {
	// Size is that of the whole backup, in bytes.
	Size uint64 `json:"size"`
	// Access has the cluster take the users, roles and tokens of the backup, too.
	Access bool `json:"access,omitempty"`
}
