package fsm

import (
	"errors"
	"fmt"
)

// Refusals. They are deterministic: every replica gives the same one, and the
// command changed nothing.
var (
	// ErrEmptyKey says that a write names no key.
	ErrEmptyKey = errors.New("a key is empty")

	// ErrTooLarge says that a key or value exceeds the cluster's limit, or an
	// idempotency key 1 KiB.
	ErrTooLarge = errors.New("a key or value is too large")

	// ErrTooMany says that a transaction has more operations than the cluster's
	// limit.
	ErrTooMany = errors.New("the transaction has too many operations")

	// ErrAnswerTooLarge says that a transaction would read too many bytes, look at too many keys,
	// or read too many ranges as they were long ago. The error that wraps it names the limit.
	ErrAnswerTooLarge = errors.New("the transaction reads too much")

	// ErrNoKey says that a put would keep the value or the lease of a key that does not exist.
	ErrNoKey = errors.New("the key does not exist")

	// ErrLeaseExists says that a lease has the id that another is to have.
	ErrLeaseExists = errors.New("a lease has this id already")

	// ErrNoLease says that a lease does not exist: it expired, was revoked, or was
	// never granted.
	ErrNoLease = errors.New("the lease does not exist")

	// ErrRenewed says that a lease was renewed before the revocation of an earlier
	// generation.
	ErrRenewed = errors.New("the lease was renewed")

	// ErrTTL says that a lease would last no time, or more than 34 years.
	ErrTTL = errors.New("a lease needs a time to live, of at most 34 years")

	// ErrFull says that the state has reached its quota. What does not grow it,
	// such as a deletion, is still applied.
	ErrFull = errors.New("the cluster's storage quota is reached: delete keys or raise it")

	// ErrNoSession says that a session does not exist: it was closed, made room for
	// others, left too much unacknowledged, or was never opened. Whether the request was applied before is not
	// known; it is not applied now.
	ErrNoSession = errors.New("the session does not exist")

	// ErrAcknowledged says that the client has acknowledged the answer to this
	// request, or to a later one. It is not applied again.
	ErrAcknowledged = errors.New("the request's answer was acknowledged before")

	// ErrUnacknowledged says that a session has 10,000 answers that the client did
	// not acknowledge.
	ErrUnacknowledged = errors.New("the session has too many answers that were not acknowledged")

	// ErrForgotten says that the request may have been applied before: its answer would
	// be forgotten by now. It is not applied now.
	ErrForgotten = errors.New("whether the request was applied before is forgotten")

	// ErrAnswerGone says that the request was applied before, and that the history no
	// longer has what it read.
	ErrAnswerGone = errors.New("the request was applied before, and what it read is gone")

	// ErrReused says that the request's idempotency key, or its number in the
	// session, belongs to another request.
	ErrReused = errors.New("the idempotency key was used for another request")

	// ErrNotYours says that a lease or session belongs to another user.
	ErrNotYours = errors.New("the lease or session belongs to another user")

	// ErrStaged says that a part of a backup does not follow those that were kept, or that
	// others were kept since: another restoration has begun.
	ErrStaged = errors.New("the parts of the backup are not those that were sent before: another restoration may have begun")

	// ErrBackup says that a backup cannot be restored. Everything is as it was.
	ErrBackup = errors.New("the backup cannot be restored")

	// ErrUnknownCommand says that a command is empty or has a part that this
	// package does not know. The entry decoder stops the node before that.
	ErrUnknownCommand = errors.New("unknown command")

	// ErrOtherCluster says that the cluster already has another name, or that the
	// new one is empty.
	ErrOtherCluster = errors.New("the cluster has another id")

	// ErrNoMemberID says that a member record has no id.
	ErrNoMemberID = errors.New("the member has no id")

	// ErrRemoved says that a member's incarnation was removed for good.
	ErrRemoved = errors.New("this incarnation of the member was removed from the cluster")

	// ErrMemberTooOld says that a member cannot apply the command version that
	// the cluster uses or is asked to use.
	ErrMemberTooOld = errors.New("the member cannot apply the cluster's command version")

	// ErrSetting says that a setting cannot have a value.
	ErrSetting = errors.New("the setting cannot have this value")

	// ErrEncryptionStep says that the cluster's encryption cannot take a step: members that
	// are further apart do not understand each other.
	ErrEncryptionStep = errors.New("the cluster's encryption cannot take this step yet")

	// ErrMinVersion says that the cluster's command version would go down, or up
	// without a member that is known to apply it.
	ErrMinVersion = errors.New("the cluster's command version cannot be set to this")
)

// ErrSnapshot says that a snapshot is damaged, cut short or not one of keyval.
// The message names the byte offset.
var ErrSnapshot = errors.New("snapshot is not readable")

// ErrSnapshotVersion says that a newer release wrote the snapshot.
var ErrSnapshotVersion = errors.New("snapshot was written by a newer version of keyval: upgrade this node")

// ErrReleased says that a snapshot was written after its release.
var ErrReleased = errors.New("snapshot was released")

// ErrFutureRevision says that the state has not reached a revision yet.
var ErrFutureRevision = errors.New("the revision is newer than the state")

// CompactedError says that the history of a revision is gone.
type CompactedError struct {
	// Oldest is the oldest revision that can be read, and after which changes can
	// be watched.
	Oldest uint64
}

func (e *CompactedError) Error() string {
	return fmt.Sprintf("the revision is compacted: the oldest that is kept is %d", e.Oldest)
}
