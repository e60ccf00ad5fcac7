// Package rule lets the simulation prove that it would notice a broken rule. In a build with the
// tag keyval_unsafe, which exists only for that test, the environment variable KEYVAL_UNSAFE names
// the rule to break. In any other build every rule holds, and the checks cost nothing.
package rule

// The rules that can be switched off.
const (
	LeaseRenewal   = "lease-renewal"   // a renewal counts from when it was committed
	LeaseExtension = "lease-extension" // a new leader gives a lease all the time that the log has not counted
	OwnCommand     = "own-command"     // a leader answers once it has applied a command of its term
	OwnDisk        = "own-disk"        // a leader counts itself in a majority only for what is on its disk
	FollowerQuorum = "follower-quorum" // a leader commits without its disk only if the followers alone are a majority
	HiddenCommit   = "hidden-commit"   // a leader announces no commit of an entry that it failed to store
	SameState      = "same-state"      // all nodes apply the same entries
	RetainedLog    = "retained-log"    // a leader keeps the log for a member that is catching up
	LeaseStall     = "lease-stall"     // time in which a leader cannot serve renewals does not count against a lease
	SendTime       = "send-time"       // the age of a follower's state counts from when the leader sent a commit index
	StateLock      = "state-lock"      // a heartbeat does not wait for an entry that is being applied
	SlowElection   = "slow-election"   // a candidate waits for votes that slow disks delay
	RequestSize    = "request-size"    // a request carries as many entries as fit
	AwaitReturn    = "await-return"    // a member that returns gets its entries at once
	CopyHalts      = "copy-halts"      // a copy of a member halts when the leader has heard its original
	CopyRefused    = "copy-refused"    // a node refuses the requests of a copy of a member
	LeaderProbe    = "leader-probe"    // a follower suspects its leader only if a probe fails
	EarlyMajority  = "early-majority"  // an early election begins only if a majority suspects the leader
	OwnFault       = "own-fault"       // a follower that reaches no majority does not blame its leader
	GrantedLease   = "granted-lease"   // an early election waits for the leader leases that were granted
	ShorterLease   = "shorter-lease"   // a leader lease is no longer than the follower's own timeout allows
	SavedLease     = "saved-lease"     // a node that restarts with a shorter timeout waits for the leases of its last run
)

// The rules that keep a lease from ending early although its time carries over to later leaders.
const (
	LoggedRenewal   = "logged-renewal"   // the renewal of an inherited lease goes through the log
	AgeReset        = "age-reset"        // a renewal discards the time that was counted against its lease
	AgeInherited    = "age-inherited"    // time counts only against inherited leases
	AgeTerm         = "age-term"         // time counts only in the term in which it passed
	LeaseGeneration = "lease-generation" // a lease shares no generation with an earlier one of its id
)

// The rules for writes whose response was lost.
const (
	TagTerm        = "tag-term"        // a forwarded write is valid only in the term of its tag
	OwnTag         = "own-tag"         // a follower does not resend a write that it has applied
	OwnEntry       = "own-entry"       // a deposed leader does not resend an entry that its successor has committed
	LaterTerm      = "later-term"      // a write is lost only once an entry of a later term is applied
	SkippedEntries = "skipped-entries" // a snapshot may contain a write
)

// The rules of restores that can be switched off. The operator test checks them.
const (
	RestoreSize = "restore-size" // a restore that does not fit in a member's memory is refused
	ExactUndo   = "exact-undo"   // an exact restore keeps none of the cluster's settings and quotas
)
