package api

import (
	"fmt"
	"time"
)

// A Warning is something that an operator should act on. Programs decide by its code and arguments,
// because its texts may change between releases.
type Warning struct {
	// Code is stable. Later releases may add codes.
	Code string `json:"code"`
	// Member is set if the warning is about another member than the one that reports it.
	Member string `json:"member,omitempty"`
	// Snapshot reports that a member that is behind is receiving a snapshot.
	Snapshot bool `json:"snapshot,omitempty"`
	// Wiped reports that a claimed node has probably lost its data, and founded an empty cluster.
	Wiped bool `json:"wiped,omitempty"`
	// RemovedAfterMS is the silence after which a silent member is removed, or 0 if it stays.
	RemovedAfterMS int64 `json:"removed_after_ms,omitempty"`

	// Message says what is wrong, without naming Member. Remedy says what to do, and may be empty.
	Message string `json:"message"`
	Remedy  string `json:"remedy,omitempty"`
}

// Codes of a [Warning]. [Usage] has the figures for those about resources.
const (
	WarningQuota         = "quota"          // the cluster's quota is running out
	WarningDisk          = "disk"           // disk space is low
	WarningFiles         = "files"          // the node is near its limit of open files
	WarningHistory       = "history"        // the history does not fit in the node's memory
	WarningDataDirectory = "data_directory" // the data directory has vanished
	WarningClaimed       = "claimed"        // another cluster calls this node as its member

	WarningSilent    = "silent"    // the leader has not heard from Member for a long time
	WarningBehind    = "behind"    // Member lacks log entries
	WarningAnnounced = "announced" // a member was announced long ago, and has not joined

	// These are in [Diagnostics].
	WarningBackend     = "backend"      // a custom log store or transport lacks an optional feature
	WarningRaftVersion = "raft_version" // the program is built with an untested hashicorp/raft

	// These are in an [ArchiveStatus], which has their figures.
	WarningArchiveBehind     = "archive_behind"     // the store has acknowledged nothing recent
	WarningArchiveFailing    = "archive_failing"    // the archiver reports an error, but is not behind
	WarningArchiveGap        = "archive_gap"        // a period within the last day cannot be restored
	WarningArchiveNewer      = "archive_newer"      // it has entries that are not in the cluster's history
	WarningArchiveUnverified = "archive_unverified" // the last verification failed, or is a week old
)

// String returns the whole sentence, as in [Usage.Warnings] and [Cluster.Warnings].
func (w Warning) String() string {
	text := w.Message
	switch {
	case w.Code == WarningBehind:
		text = w.Member + " is " + text
	case w.Member != "":
		text = w.Member + " " + text
	}
	if w.Remedy != "" {
		text += ": " + w.Remedy
	}
	if w.RemovedAfterMS > 0 {
		text += fmt.Sprintf("; it is removed automatically after %v", time.Duration(w.RemovedAfterMS)*time.Millisecond)
	}
	return text
}
