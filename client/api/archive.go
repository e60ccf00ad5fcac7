package api

import "time"

// Log is the response to GET /log: consecutive committed entries of the Raft log.
type Log struct {
	ClusterID string `json:"cluster_id"`
	// Previous is the entry after which the request asked to read. If it differs from the reader's
	// copy, this log does not continue the one that the reader has.
	Previous LogEntry   `json:"previous"`
	Entries  []LogEntry `json:"entries"`
	// More reports that the size limit has cut off further entries.
	More bool `json:"more,omitempty"`
	// Time is when the member received the request. Unless More is set, the log up to the last entry
	// has every write that was acknowledged before then.
	Time time.Time `json:"time"`
	// Revision is that of the state after the last entry, unless More is set.
	Revision uint64 `json:"revision,omitempty"`
	// Checksum is that of the state after the last entry, or after Previous if there is none. It is 0
	// if More is set, or if the member is still computing it.
	Checksum uint64 `json:"checksum,omitempty,string"`
}

// A LogEntry is an entry of the Raft log. It also holds the writes that were refused.
type LogEntry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Type is hashicorp/raft's LogType. Only entries of type 0 have commands.
	Type uint8  `json:"type,omitempty"`
	Data []byte `json:"data,omitempty"`
}

// An Archive describes a continuous backup. As the body of POST /archives, it comes either from the
// archiver, or from a verification, which sets only Name, Verified and VerifyError. Zero times keep
// those that were reported before.
type Archive struct {
	// Name is the archive's directory, or its URL without credentials.
	Name string `json:"name"`
	// KeepSeconds is the retention, and IntervalSeconds the time between uploads.
	KeepSeconds     uint32 `json:"keep_seconds,omitempty"`
	IntervalSeconds uint32 `json:"interval_seconds,omitempty"`
	// From and To are the oldest and the newest time that can be restored from what the store has
	// acknowledged.
	From time.Time `json:"from,omitzero"`
	To   time.Time `json:"to,omitzero"`
	// LastGap is the end of the newest period that cannot be restored.
	LastGap time.Time `json:"last_gap,omitzero"`
	// Error is why the archiver currently fails.
	Error string `json:"error,omitempty"`
	// Earlier is another history in the archive: that before a recovery, a rebuild or a rollback of the
	// disks, or that of a clone. An [ArchiveStatus] has it only while this cluster lacks some of its log entries.
	Earlier EarlierCluster `json:"earlier,omitzero"`

	// Verified is when the archive was last verified, and VerifyError why that failed.
	Verified    time.Time `json:"verified,omitzero"`
	VerifyError string    `json:"verify_error,omitempty"`
}

// EarlierCluster is the end of a log in an archive, other than the running cluster's. After a rollback, and
// for a clone, it has the running cluster's id.
type EarlierCluster struct {
	ClusterID string `json:"cluster_id"`
	// Timeline has that log. With it, the archiver says that the cluster lacks some of its entries. Earlier
	// releases omit it, and leave the comparison to the cluster.
	Timeline string `json:"timeline,omitempty"`
	// Revision is that of the state after the last entry, and Time that of the entry.
	Revision uint64    `json:"revision"`
	Time     time.Time `json:"time"`
	// KeptRevision is the revision from which this cluster continued, if that is known. An archiver omits it.
	KeptRevision uint64 `json:"kept_revision,omitempty"`
}

// ArchiveStatus is what a cluster knows about an archive.
type ArchiveStatus struct {
	Archive
	// Started is the time of the first report. It is zero for an archive that is known only from the restored
	// backup of another cluster.
	Started  time.Time `json:"started"`
	Warnings []Warning `json:"warnings,omitempty"`
}
