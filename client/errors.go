package client

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// Errors returned by calls. Test for them with [errors.Is].
var (
	// ErrNotFound means that the key does not exist.
	ErrNotFound = errors.New("keyval: the key does not exist")
	// ErrConflict means that a [Condition], or the expected revision of a revert, did not hold.
	// Nothing was changed, unless the error also matches [ErrUnknownOutcome]: then an earlier
	// attempt of the same write got no response and may still be applied. That happens only to
	// a revert.
	ErrConflict = errors.New("keyval: the condition on the key does not hold")
	// ErrCompacted means that the cluster no longer has the requested history. [Error] holds
	// the oldest revision that remains.
	ErrCompacted = errors.New("keyval: the revision has been compacted")
	// ErrHistoryIncomplete means that the versions of keys at a [Moment] are no longer available,
	// or that a restore has discarded that part of the history.
	ErrHistoryIncomplete = errors.New("keyval: the requested versions are no longer available")
	// ErrBeforeHistory means that a [Moment] precedes the history. [Error] holds where it begins.
	ErrBeforeHistory = errors.New("keyval: the history begins later")
	// ErrReplaced means that a different cluster now answers, or that the cluster was restored
	// to an older state. Earlier revisions, leases and watch events are invalid. The next call
	// goes to the current cluster. The error also matches [ErrCompacted]: in both cases, read
	// the keys again.
	ErrReplaced = errors.New("keyval: the cluster was replaced or restored")
	// ErrSeveralClusters means that the client's endpoints belong to different clusters, as when a
	// node has lost its data and founded a new one. A client compares them before its first call.
	ErrSeveralClusters = errors.New("keyval: the endpoints belong to different clusters")
	// ErrLogGone means that the members' logs do not have the entry after which [Client.Log] should read.
	ErrLogGone = errors.New("keyval: the log does not have the entry")
	// ErrLeaseNotFound means that the lease expired, was revoked or was never granted. Nothing
	// was changed.
	ErrLeaseNotFound = errors.New("keyval: the lease does not exist")
	// ErrLeaseLost means that a [Lease] has ended, or may end soon, although it was not
	// closed.
	ErrLeaseLost = errors.New("keyval: the lease may be lost")
	// ErrUnauthorized means that the cluster requires authentication and the credentials are
	// missing, wrong or expired. See [Options.Token] and [ReadLogin].
	ErrUnauthorized = errors.New("keyval: authentication required")
	// ErrForbidden means that the authenticated user lacks permission for the call.
	ErrForbidden = errors.New("keyval: permission denied")
	// ErrTooManyRequests means that a user or an address exceeded its rate limit. The client
	// retries when allowed, so a call returns this error only if that would be past its
	// deadline.
	ErrTooManyRequests = errors.New("keyval: too many requests")
	// ErrUnavailable means that no node served the call in time. Nothing was changed. If a node
	// that is still up gave a reason, the error also wraps that [Error].
	ErrUnavailable = errors.New("keyval: no node served the call in time")
	// ErrUnknownOutcome means that a write may have been applied, or may still be, so a read
	// does not settle it. Repeat the write only if it is conditional, or harmless to apply twice.
	ErrUnknownOutcome = errors.New("keyval: the outcome of the write is unknown")
)

// errUnreadable marks a malformed response, which a retry would not fix.
var errUnreadable = errors.New("keyval: cannot read the response")

// Error is an error response from a node.
type Error struct {
	// Problem gives the reason. Its Code is stable and meant for programs.
	api.Problem
	// Revision is the store revision that the response reflects, or 0 if it has none.
	Revision uint64
	// ModRevision is, with [ErrConflict], the key's current ModRevision, or 0 if the key does
	// not exist.
	ModRevision uint64
	// RetryAfter is how long the node asks the client to wait, or 0 if it does not ask.
	RetryAfter time.Duration

	overHTTPS bool // the Leader that it names serves HTTPS
	counted   bool // it has the header api.HeaderAnswered
}

func (e *Error) Error() string { return "keyval: " + e.Detail }

// Is implements the matching of [errors.Is].
func (e *Error) Is(target error) bool {
	switch target {
	case ErrNotFound:
		return e.Code == api.CodeKeyNotFound
	case ErrConflict:
		return e.Code == api.CodePreconditionFailed || e.Code == api.CodeChanged
	case ErrHistoryIncomplete:
		return e.Code == api.CodeHistoryIncomplete || e.Code == api.CodeDiscardedByRestore
	case ErrBeforeHistory:
		return e.Code == api.CodeBeforeHistory
	case ErrCompacted:
		return e.Code == api.CodeCompacted
	case ErrLogGone:
		return e.Code == api.CodeLogGone
	case ErrLeaseNotFound:
		return e.Code == api.CodeLeaseNotFound
	case ErrUnauthorized:
		return e.Status == http.StatusUnauthorized
	case ErrForbidden:
		return e.Status == http.StatusForbidden
	case ErrTooManyRequests:
		return e.Status == http.StatusTooManyRequests
	}
	return false
}

// failureKind classifies a failed request.
type failureKind int

const (
	permanent     failureKind = iota // a retry would not help
	notServed                        // it had no effect, and can be retried later or elsewhere
	indeterminate                    // it may have been served
)

func kindOf(err error) failureKind {
	var answered *Error
	var network *net.OpError
	switch {
	case errors.Is(err, ErrReplaced), errors.Is(err, ErrSeveralClusters), errors.Is(err, errCleartext), errors.Is(err, errPinned):
		return permanent
	case errors.As(err, &answered):
		return answered.kind()
	case errors.Is(err, errUnreadable), isDialerClosed(err):
		return permanent
	case errors.As(err, &network) && network.Op == "dial", isUntrusted(err), errors.Is(err, errComparing):
		return notServed
	}
	return indeterminate
}

// isDialerClosed reports whether a custom transport will never connect again, as when an embedded node has
// stopped.
func isDialerClosed(err error) bool {
	network, ok := errors.AsType[*net.OpError](err)
	return ok && network.Op == "dial" && errors.Is(network.Err, net.ErrClosed)
}

// isUntrusted reports whether either side rejected the other's certificate, or the node does
// not speak TLS. No request was sent in those cases.
func isUntrusted(err error) bool {
	var alert tls.AlertError
	switch {
	case errors.As(err, new(*tls.CertificateVerificationError)), errors.As(err, new(tls.RecordHeaderError)), errors.Is(err, http.ErrSchemeMismatch):
		return true
	case !errors.As(err, &alert):
		return false
	}
	// From bad_certificate to unknown_ca, and certificate_required (RFC 8446, 6.2).
	return alert >= 42 && alert <= 48 && alert != 47 || alert == 116
}

// dependsOnState reports whether a write was refused because of the cluster's state at that
// moment. An earlier attempt that is still in flight may find a different state.
func dependsOnState(err error) bool {
	var answered *Error
	switch {
	case errors.Is(err, ErrReplaced), errors.Is(err, ErrSeveralClusters), isDialerClosed(err): // the old cluster may have applied it
		return true
	case errors.Is(err, ErrConflict), errors.Is(err, ErrHistoryIncomplete):
		return true
	case !errors.As(err, &answered):
		return false
	}
	switch answered.Status {
	case http.StatusNotFound, http.StatusPreconditionFailed, http.StatusUnprocessableEntity, http.StatusInsufficientStorage,
		http.StatusUnauthorized, http.StatusForbidden: // permissions may have been revoked in between
		return true
	}
	return false
}

// kind classifies the response. One without a code comes from a proxy or another kind of
// server.
func (e *Error) kind() failureKind {
	switch {
	case e.Code == "" && e.Status < 500:
		return permanent
	case e.Code == "" || e.Outcome != "":
		return indeterminate
	}
	switch e.Status {
	case http.StatusTemporaryRedirect, http.StatusMisdirectedRequest, http.StatusServiceUnavailable, http.StatusTooManyRequests:
		return notServed
	}
	return permanent
}
