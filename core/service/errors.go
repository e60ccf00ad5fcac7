package service

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/watch"
)

var (
	// ErrUnauthenticated means that authentication is required and the caller presented no
	// credentials.
	ErrUnauthenticated = errors.New("authentication required")
	// ErrCertificate means that a client certificate names an unknown user. Retrying with another
	// password or token would not help.
	ErrCertificate = errors.New("there is no such user")
)

// Error is a refusal that no other package has an error for. The call has changed nothing.
type Error struct {
	Code   string // needs a row in the table of [ProblemOf]
	Detail string // includes any advice
}

func (e *Error) Error() string { return e.Detail }

// A Problem is what an error means to a client. Each API adds its own words.
type Problem struct {
	Code      string // such as [api.CodeNoLeader]
	Status    int    // in HTTP
	Unchanged bool   // the call has changed nothing, and never will
}

// ProblemOf returns the problem of an error from the service or below it. An error that the table lacks is
// a bug: its code is [api.CodeInternal], and its outcome unknown.
func ProblemOf(err error) Problem {
	carried := carriedCode(err)
	for _, p := range problems {
		if p.code == carried || p.matches != nil && p.matches(err) {
			return Problem{p.code, p.status, p.unchanged}
		}
	}
	return Problem{api.CodeInternal, http.StatusInternalServerError, unknown}
}

// ProblemOfResult is [ProblemOf] for the error in an [fsm.Result], which never leaves the outcome unknown.
func ProblemOfResult(err error) Problem {
	if p := ProblemOf(err); p.Unchanged {
		return p
	}
	return Problem{api.CodeCommandRefused, http.StatusUnprocessableEntity, unchanged}
}

// The outcomes of a call that has failed.
const unchanged, unknown = true, false

// problems is the one table of errors. The first row that matches wins. A row also matches the errors that
// carry its code: see carriedCode.
var problems = []struct {
	code      string
	status    int
	unchanged bool
	matches   func(error) bool
}{
	// This comes first, because it may wrap a cause that would promise that nothing was changed.
	{api.CodeOutcomeUnknown, http.StatusGatewayTimeout, unknown, is(node.ErrUnknownOutcome, context.DeadlineExceeded, context.Canceled)},

	// The node cannot serve the call now.
	{api.CodeNotCaughtUp, http.StatusServiceUnavailable, unchanged, is(node.ErrNotCaughtUp)},
	{api.CodeTooStale, http.StatusServiceUnavailable, unchanged, is(node.ErrTooStale)},
	{api.CodeRevisionNotReached, http.StatusServiceUnavailable, unchanged, is(node.ErrRevisionNotReached)},
	// Go clients of earlier releases reset their last seen revision only on this code.
	{api.CodeRevisionNotReached, http.StatusServiceUnavailable, unchanged, as[*leaderlink.RestoredError]},
	{api.CodeNotLeader, http.StatusServiceUnavailable, unchanged, as[*node.NotLeaderError]},
	{api.CodeNoLeader, http.StatusServiceUnavailable, unchanged, is(node.ErrNoLeader)},
	{api.CodeNoLeader, http.StatusServiceUnavailable, unchanged, isBeforeFirstEntry},
	{api.CodeLeaderUnreachable, http.StatusServiceUnavailable, unchanged, nil},
	{api.CodeLeaderAddressUnknown, http.StatusServiceUnavailable, unchanged, nil},
	{api.CodeBadGateway, http.StatusBadGateway, unchanged, nil},
	{api.CodeBusy, http.StatusServiceUnavailable, unchanged, is(node.ErrBusy)},
	{api.CodeShuttingDown, http.StatusServiceUnavailable, unchanged, is(node.ErrClosed, watch.ErrClosed)},
	{api.CodeTooManyWatches, http.StatusServiceUnavailable, unchanged, is(watch.ErrTooMany)},
	{api.CodeUpgradeFirst, http.StatusServiceUnavailable, unchanged, is(command.ErrTooNew)},
	{api.CodeTooManyRequests, http.StatusTooManyRequests, unchanged, as[*ratelimit.ExceededError]},
	{api.CodeUnsupportedHeader, http.StatusBadRequest, unchanged, nil},
	{api.CodeNotFound, http.StatusBadRequest, unchanged, nil}, // the API of a forwarded call

	// Access control.
	{api.CodeTooManyAttempts, http.StatusTooManyRequests, unchanged, as[*credentials.ThrottledError]},
	{api.CodeUnauthorized, http.StatusUnauthorized, unchanged, is(ErrUnauthenticated, access.ErrRevoked)},
	{api.CodeUnauthorized, http.StatusUnauthorized, unchanged, is(credentials.ErrInvalid, credentials.ErrExpired, credentials.ErrJoinOnly)},
	{api.CodeForbidden, http.StatusForbidden, unchanged, as[*access.DeniedError]},
	{api.CodeForbidden, http.StatusForbidden, unchanged, is(access.ErrUserGone, fsm.ErrNotOwner)},
	{api.CodeInvalidName, http.StatusBadRequest, unchanged, is(access.ErrName)},
	{api.CodeInvalidPassword, http.StatusBadRequest, unchanged, is(credentials.ErrPassword, credentials.ErrHash)},
	{api.CodeInvalidPermission, http.StatusBadRequest, unchanged, is(access.ErrPermission)},
	{api.CodeMissingField, http.StatusBadRequest, unchanged, is(access.ErrNoToken)},
	{api.CodeUserNotFound, http.StatusNotFound, unchanged, is(access.ErrNoUser)},
	{api.CodeRoleNotFound, http.StatusNotFound, unchanged, is(access.ErrNoRole)},
	{api.CodePermissionNotFound, http.StatusNotFound, unchanged, is(access.ErrNotGranted)},
	{api.CodeUserExists, http.StatusConflict, unchanged, is(access.ErrUserExists)},
	{api.CodeRoleExists, http.StatusConflict, unchanged, is(access.ErrRoleExists)},
	{api.CodeRootRole, http.StatusConflict, unchanged, is(access.ErrRootRole)},
	{api.CodeNoRoot, http.StatusConflict, unchanged, is(access.ErrNoRoot)},
	{api.CodeTooMany, http.StatusConflict, unchanged, is(access.ErrTooMany)},
	{api.CodeNotSecured, http.StatusConflict, unchanged, nil},

	// Keys, leases and limits.
	{api.CodeEmptyKey, http.StatusBadRequest, unchanged, is(fsm.ErrEmptyKey)},
	{api.CodeKeyNotFound, http.StatusNotFound, unchanged, is(fsm.ErrNoKey)},
	{api.CodeLeaseNotFound, http.StatusNotFound, unchanged, is(fsm.ErrNoLease)},
	{api.CodeValueTooLarge, http.StatusRequestEntityTooLarge, unchanged, is(fsm.ErrTooLarge)},
	{api.CodeTooManyOperations, http.StatusRequestEntityTooLarge, unchanged, is(fsm.ErrTooMany)},
	{api.CodeAnswerTooLarge, http.StatusRequestEntityTooLarge, unchanged, is(fsm.ErrAnswerTooLarge)},
	{api.CodeQuotaExceeded, http.StatusInsufficientStorage, unchanged, is(fsm.ErrFull)},
	{api.CodePrefixQuotaExceeded, http.StatusInsufficientStorage, unchanged, as[*fsm.PrefixFullError]},
	{api.CodeInvalidQuota, http.StatusBadRequest, unchanged, is(fsm.ErrQuota)},
	{api.CodeQuotaNotFound, http.StatusNotFound, unchanged, is(fsm.ErrNoQuota)},
	{api.CodeInvalidSetting, http.StatusBadRequest, unchanged, is(fsm.ErrSetting)},

	// Writes that are sent again. An earlier attempt may have been applied.
	{api.CodeIdempotencyKeyReused, http.StatusUnprocessableEntity, unchanged, is(fsm.ErrReused)},
	{api.CodeIdempotencyKeyExpired, http.StatusUnprocessableEntity, unchanged, is(fsm.ErrForgotten)},
	{api.CodeAnswerGone, http.StatusUnprocessableEntity, unchanged, is(fsm.ErrAnswerGone)},
	{api.CodeSessionNotFound, http.StatusUnprocessableEntity, unchanged, is(fsm.ErrNoSession)},
	{api.CodeRequestAcknowledged, http.StatusUnprocessableEntity, unchanged, is(fsm.ErrAcknowledged)},
	{api.CodeSessionFull, http.StatusUnprocessableEntity, unchanged, is(fsm.ErrUnacknowledged)},

	// Backups and archives.
	{api.CodeRestorationLost, http.StatusConflict, unchanged, is(fsm.ErrStaged)},
	{api.CodeUnusableBackup, http.StatusUnprocessableEntity, unchanged, is(fsm.ErrBackup)},
	{api.CodeArchiveNotFound, http.StatusNotFound, unchanged, is(fsm.ErrNoArchive)},
	{api.CodeInvalidArchive, http.StatusBadRequest, unchanged, is(fsm.ErrTooManyArchives)},

	// The history.
	{api.CodeCompacted, http.StatusGone, unchanged, as[*fsm.CompactedError]},
	{api.CodeFutureRevision, http.StatusBadRequest, unchanged, is(fsm.ErrFutureRevision)},
	{api.CodeBeforeHistory, http.StatusGone, unchanged, as[*fsm.BeforeHistoryError]},
	{api.CodeDiscardedByRestore, http.StatusGone, unchanged, as[*fsm.RestoredError]},
	{api.CodeChanged, http.StatusConflict, unchanged, as[*fsm.ChangedError]},
	{api.CodeHistoryIncomplete, http.StatusConflict, unchanged, as[*fsm.IncompleteError]},
	{api.CodeRevertTooLarge, http.StatusRequestEntityTooLarge, unchanged, is(fsm.ErrRevertTooLarge)},
	{api.CodeInvalidMessage, http.StatusBadRequest, unchanged, is(fsm.ErrMessage)},

	// Changes of the members or the leader.
	{api.RefusedInvalid, http.StatusBadRequest, unchanged, nil},
	{api.RefusedNotMember, http.StatusNotFound, unchanged, nil},
	{api.RefusedRemoved, http.StatusGone, unchanged, nil},
	{api.RefusedUnreachable, http.StatusUnprocessableEntity, unchanged, nil},
	{api.RefusedIDClash, http.StatusConflict, unchanged, nil},
	{api.RefusedAddressClash, http.StatusConflict, unchanged, nil},
	{api.RefusedOtherCluster, http.StatusConflict, unchanged, nil},
	{api.RefusedTooOld, http.StatusConflict, unchanged, nil},
	{api.RefusedQuorum, http.StatusConflict, unchanged, nil},
	{api.RefusedLastVoter, http.StatusConflict, unchanged, nil},
	{api.RefusedDrained, http.StatusConflict, unchanged, nil},
	{api.RefusedBehind, http.StatusConflict, unchanged, nil},
}

// carriedCode returns the code that err names itself, or "".
func carriedCode(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	if e, ok := errors.AsType[*node.Refusal](err); ok {
		return e.Code
	}
	if e, ok := errors.AsType[*leaderlink.NotServedError](err); ok {
		return notServedCodes[e.Reason]
	}
	return ""
}

var notServedCodes = map[leaderlink.Reason]string{
	leaderlink.Unreachable:  api.CodeLeaderUnreachable,
	leaderlink.NoAddress:    api.CodeLeaderAddressUnknown,
	leaderlink.OtherCluster: api.CodeNotLeader,
	leaderlink.NotKeyval:    api.CodeBadGateway,
	leaderlink.TooLong:      api.CodeUnsupportedHeader,
}

func is(targets ...error) func(error) bool {
	return func(err error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
}

func as[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// isBeforeFirstEntry reports whether a node has no history, because it has applied no entry of a leader yet.
func isBeforeFirstEntry(err error) bool {
	e, ok := errors.AsType[*fsm.BeforeHistoryError](err)
	return ok && e.Time.IsZero()
}
