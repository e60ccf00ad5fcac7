package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/service"
)

// Problem codes. They are stable, because programs depend on them. A join or removal that the
// leader refuses uses its node.RefusalCode as the code.
//
// docs/reference/errors.md is generated from the comments, which have the form "STATUS: meaning".
const (
	codeMalformedJSON          = "malformed_json"          // 400: the body is not one JSON value, or is not valid Unicode
	codeInvalidType            = "invalid_type"            // 400: a JSON value has the wrong type for the call
	codeDuplicateKey           = "duplicate_key"           // 400: a key appears twice in one object
	codeEmptyObject            = "empty_object"            // 400: the body names nothing to write
	codeEmptyKey               = "empty_key"               // 400: a key is empty
	codeUnknownField           = "unknown_field"           // 400: the body has a field that the call does not know
	codeInvalidParameter       = "invalid_parameter"       // 400: a query parameter has an invalid value
	codeUnsupportedParameter   = "unsupported_parameter"   // 400: the call does not know a query parameter
	codeUnsupportedConsistency = "unsupported_consistency" // 400: the read level is unknown
	codeUnsupportedHeader      = "unsupported_header"      // 400: the call does not support a header, or the headers are too long to forward
	codeDuplicateField         = "duplicate_field"         // 400: a field appears twice in one object
	codeInvalidOperation       = "invalid_operation"       // 400: a transaction has an invalid operation
	codeInvalidCondition       = "invalid_condition"       // 400: If-Match or If-None-Match is neither * nor one ETag
	codeInvalidCursor          = "invalid_cursor"          // 400: the cursor is malformed, or belongs to another listing
	codeInvalidLease           = "invalid_lease"           // 400: the lease id is malformed
	codeInvalidTTL             = "invalid_ttl"             // 400: the TTL is out of range
	codeInvalidSetting         = "invalid_setting"         // 400: the value of a setting is out of range
	codeInvalidIdempotencyKey  = "invalid_idempotency_key" // 400: the Idempotency-Key is empty, too long, or sent twice
	codeInvalidSession         = "invalid_session"         // 400: the session id or Keyval-Session is malformed
	codeMalformedFrame         = "malformed_frame"         // 400: a frame on a stream is not an operation
	codeUnsupportedOperation   = "unsupported_operation"   // 400: a stream cannot carry this call
	codeFutureRevision         = "future_revision"         // 400: this node has not reached the revision
	codeFutureTime             = "future_time"             // 400: a revert names a time in the future
	codeInvalidMessage         = "invalid_message"         // 400: the Keyval-Message is too long, or is not text
	codeUnsupportedBody        = "unsupported_body"        // 400: the call takes no body
	codeUnreadableBody         = "unreadable_body"         // 400: the body ended early, or is wrongly framed

	codeCrossOrigin      = "cross_origin"       // 403: a browser sent the request for a page on another site
	codeNotFound         = "not_found"          // 404: no such path
	codeKeyNotFound      = "key_not_found"      // 404: no such key
	codeLeaseNotFound    = "lease_not_found"    // 404: the lease has expired, was revoked, or never existed
	codeMethodNotAllowed = "method_not_allowed" // 405: the path does not support the method; the header Allow lists those that it does
	codeRequestTimeout   = "request_timeout"    // 408: the body arrived too slowly
	codeCompacted        = "compacted"          // 410: the revision is older than oldest_revision, or the cluster never had it; read the keys again

	codeChanged           = "changed"              // 409: keys changed after the expected_revision of a revert
	codeHistoryIncomplete = "history_incomplete"   // 409, 410: a revert (409) or a read (410) needs versions that are no longer known
	codeDiscarded         = "discarded_by_restore" // 410: the time lies in the gap that a restore or recovery left, or in a past that another cluster's backup replaced
	codeClockAhead        = "clock_ahead"          // 503: a time cannot be resolved, because the history is ahead of this node's clock
	codeBeforeHistory     = "before_history"       // 410: the time is before the beginning of the history

	codePreconditionFailed = "precondition_failed" // 412: If-Match or If-None-Match does not hold; the response has the key's current ETag

	codeKeyTooLong        = "key_too_long"        // 413: a key exceeds max_key_bytes
	codeValueTooLarge     = "value_too_large"     // 413: a value exceeds max_value_bytes
	codeBodyTooLarge      = "body_too_large"      // 413: the request body exceeds the limit that the detail names
	codeTooManyOperations = "too_many_operations" // 413: a transaction exceeds max_operations, or is nested too deeply
	codeRevertTooLarge    = "revert_too_large"    // 413: a revert would change too much at once; revert smaller ranges
	codeAnswerTooLarge    = "answer_too_large"    // 413: a transaction would read too much data, or scan too many keys

	codeRangeNotSatisfiable = "range_not_satisfiable" // 416: the value ends before the Range begins

	codeRefused         = "command_refused"         // 422: the cluster refused the write for the reason in the detail
	codeKeyReused       = "idempotency_key_reused"  // 422: the Idempotency-Key belongs to a different request
	codeKeyExpired      = "idempotency_key_expired" // 422: the cluster no longer knows whether an earlier attempt was applied; this one was not
	codeAnswerGone      = "answer_gone"             // 422: an earlier attempt applied the transaction, and what it read has left the history
	codeSessionNotFound = "session_not_found"       // 422: the session was closed or evicted, or never existed; an earlier attempt may have been applied
	codeAcknowledged    = "request_acknowledged"    // 422: the client has already acknowledged the response to this request number
	codeSessionFull     = "session_full"            // 422: the session has too many unacknowledged responses
	codeTooManyRequests = "too_many_requests"       // 429: the client exceeds max_requests_per_second or max_requests_at_once
	codeQuotaExceeded   = "quota_exceeded"          // 507: the cluster has reached quota_bytes; writes that add no data, such as deletes, still succeed

	codeRestorationLost = "restoration_lost" // 409: the stored parts of the backup are not those that were sent; upload it again
	codeBackupTooLarge  = "backup_too_large" // 422: the restore does not fit in a member's memory
	codeUnusableBackup  = "unusable_backup"  // 422: the file is damaged, newer than the cluster, or not a backup

	codeNotLeader = "not_leader" // 307, 421, 503: this node is not the leader; resend the request to the node in the field leader

	codeOtherCluster = "other_cluster" // 421: the node is not in the cluster that Keyval-Cluster names

	// After a 503, the request was certainly not proposed.
	codeNoLeader             = "no_leader"              // 503: an election is in progress, or too few members are up
	codeLeaderUnreachable    = "leader_unreachable"     // 503: this node cannot connect to the leader
	codeLeaderAddressUnknown = "leader_address_unknown" // 503: the leader has not announced its HTTP address yet
	codeNotCaughtUp          = "not_caught_up"          // 503: the node has not caught up since it started
	codeTooStale             = "too_stale"              // 503: the node's state is older than max_stale, or too old to check permissions
	codeRevisionNotReached   = "revision_not_reached"   // 503: the node did not reach min_revision in time
	codeReadTimeout          = "read_timeout"           // 503: the leader could not confirm its leadership in time
	codeTooManyWatches       = "too_many_watches"       // 503: the node has reached its limit on watches; try another node
	codeBusy                 = "busy"                   // 503: the node is out of memory or connections, or a write would queue for more than 0.75 seconds
	codeShuttingDown         = "shutting_down"          // 503: the node is stopping; try another node

	codeOutcomeUnknown = "outcome_unknown" // 504: the leader was lost, or the time ran out, during a write
	codeBadGateway     = "bad_gateway"     // 502: the server at the leader's address is not keyval

	codeInternal = "internal" // 500: a bug; see the node's log
)

const outcomeUnknown = "unknown"

// outcomeOf returns the outcome to report for a request that failed midway.
func outcomeOf(r *http.Request) string {
	if isRead(r) {
		return ""
	}
	return outcomeUnknown
}

// failure is an error that carries its HTTP response.
type failure struct {
	status  int
	code    string
	detail  string
	outcome string
	leader  *api.Node
	oldest  uint64  // the oldest readable revision
	newest  *uint64 // the cluster's revision, if a newer one was requested
	allow   string  // the Allow header of a 405
	retry   bool    // send Retry-After
	closing bool    // close the connection after this response

	keys  fsm.KeyList // that prevent a revert
	begin *api.Moment // of the history

	after time.Duration // the value of Retry-After, if more than a second
}

func (f *failure) Error() string { return f.detail }

// HTTPStatus returns the status code, which other APIs map to their own errors.
func (f *failure) HTTPStatus() int { return f.status }

func badRequest(code, format string, a ...any) *failure {
	return &failure{status: http.StatusBadRequest, code: code, detail: fmt.Sprintf(format, a...)}
}

func tooLarge(code, format string, a ...any) *failure {
	return &failure{status: http.StatusRequestEntityTooLarge, code: code, detail: fmt.Sprintf(format, a...)}
}

// quote quotes and truncates a string that a client sent.
func quote(s string) string {
	const most = 64
	if len(s) > most {
		return strconv.Quote(s[:most]) + "..."
	}
	return strconv.Quote(s)
}

// fail responds with err as problem details.
func (h *Handler) fail(w *response, r *http.Request, err error) {
	f := asFailure(err)
	switch {
	case f.code == codeInternal:
		h.opts.Logger.Error("request failed", "method", r.Method, "path", r.URL.EscapedPath(), "error", err)
	case f.status >= 500:
		h.opts.Logger.Debug("request failed", "method", r.Method, "path", r.URL.EscapedPath(), "code", f.code,
			"error", err)
	}
	w.code = f.code
	problem := f.problem()
	for _, name := range []string{api.HeaderIdempotencyKey, api.HeaderSession} {
		if f.outcome == outcomeUnknown && r.Header[name] != nil {
			problem.Detail += ". With the same " + name + " it is safe to send again"
		}
	}
	if f.status >= http.StatusInternalServerError && wantsEventStream(r) {
		h.setCommon(w.Header())
		RetryEventStream(w, r, problem)
		return
	}
	header := w.Header()
	if f.allow != "" {
		header.Set("Allow", f.allow)
	}
	if f.retry || f.after > 0 {
		header.Set("Retry-After", strconv.Itoa(max(1, int(math.Ceil(f.after.Seconds())))))
	}
	if f.status == http.StatusUnauthorized {
		header["Www-Authenticate"] = challengesTo(r)
		problem.Detail = withLoginURL(problem.Detail, r)
		if r.Header["Authorization"] == nil {
			clearLoginCookie(w, r) // its login has ended
			if lacksLoginKey(r) {
				problem.Detail += ". A login cookie is valid only with the header " + api.HeaderLoginKey + " that POST /login returned"
			}
		}
	}
	if f.closing {
		header.Set("Connection", "close")
	} else if r.Body != nil && r.Body != http.NoBody {
		defer respondEarly(w, r)()
	}
	_ = h.sendJSON(w, f.status, typeProblem, problem) // strings always marshal
}

func (f *failure) problem() api.Problem {
	p := api.Problem{
		Type: "about:blank", Title: http.StatusText(f.status), Status: f.status,
		Detail: f.detail, Code: f.code, Outcome: f.outcome, Leader: f.leader, OldestRevision: f.oldest, NewestRevision: f.newest,
		Begin: f.begin, Count: f.keys.Count,
	}
	p.SetKeys(f.keys.Keys)
	return p
}

// asFailure converts any error to a failure. It checks for an unknown outcome before the other node
// errors, because that may wrap a cause that would promise that nothing happened.
func asFailure(err error) *failure {
	var known *failure
	var notServed *leaderlink.NotServedError
	var notLeader *node.NotLeaderError
	var refusal *node.Refusal
	var tooMany *ratelimit.ExceededError
	unavailable := func(code, format string, a ...any) *failure {
		return &failure{status: http.StatusServiceUnavailable, code: code, detail: fmt.Sprintf(format, a...), retry: true}
	}
	switch {
	case errors.As(err, &known):
		return known
	case errors.As(err, &tooMany):
		return rateLimitFailure(tooMany)
	case errors.As(err, &notServed):
		return notServedFailure(notServed)
	case errors.Is(err, node.ErrUnknownOutcome), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return &failure{
			status: http.StatusGatewayTimeout, code: codeOutcomeUnknown, outcome: outcomeUnknown,
			detail: fmt.Sprintf("%v: it may have taken effect, or may yet. Check before you send it again", err),
		}
	case errors.As(err, &notLeader):
		f := unavailable(codeNotLeader, "%v; nothing was changed, send the request there", err)
		f.leader = wirePeer(notLeader.Leader)
		return f
	case errors.Is(err, node.ErrNoLeader):
		return unavailable(codeNoLeader, "%v; nothing was changed. Try again soon. If this persists, too few members are up or reachable", err)
	case errors.Is(err, node.ErrNotCaughtUp), errors.Is(err, node.ErrTooStale):
		return asFailure(readFailure(err))
	case errors.Is(err, node.ErrBusy):
		return unavailable(codeBusy, "%v; nothing was changed, try again", err)
	case errors.Is(err, node.ErrClosed):
		return unavailable(codeShuttingDown, "%v; nothing was changed, try another node", err)
	case errors.As(err, &refusal):
		return &failure{status: refusalStatus(refusal.Code), code: string(refusal.Code), detail: refusal.Detail}
	}
	if f := accessFailure(err); f != nil {
		return f
	}
	return &failure{
		status: http.StatusInternalServerError, code: codeInternal,
		detail: err.Error(), outcome: outcomeUnknown,
	}
}

// notServedFailure converts the error of a request that could not be forwarded to the leader.
func notServedFailure(err *leaderlink.NotServedError) *failure {
	f := &failure{status: http.StatusServiceUnavailable, detail: err.Error(), leader: wirePeer(err.Leader), retry: true}
	switch err.Reason {
	case leaderlink.Unreachable:
		f.code = codeLeaderUnreachable
	case leaderlink.NoAddress:
		f.code = codeLeaderAddressUnknown
	case leaderlink.OtherCluster:
		f.code = codeNotLeader
	case leaderlink.NotKeyval:
		f.status, f.code, f.retry = http.StatusBadGateway, codeBadGateway, false
	case leaderlink.TooLong:
		f.status, f.code, f.retry = http.StatusBadRequest, codeUnsupportedHeader, false
	}
	return f
}

// refusalStatus returns the status for a join or removal that the leader refused. Most are
// conflicts with the current state of the cluster.
func refusalStatus(c node.RefusalCode) int {
	switch c {
	case node.RefusedInvalid:
		return http.StatusBadRequest
	case node.RefusedNotMember:
		return http.StatusNotFound
	case node.RefusedRemoved:
		return http.StatusGone
	case node.RefusedUnreachable:
		return http.StatusUnprocessableEntity
	}
	return http.StatusConflict
}

// refusedCommand converts the error of a command that the state machine refused.
func refusedCommand(err error) *failure {
	if f := cmp.Or(accessFailure(err), pastFailure(err)); f != nil {
		return f
	}
	var compacted *fsm.CompactedError
	switch {
	case errors.Is(err, fsm.ErrEmptyKey):
		return badRequest(codeEmptyKey, "%v", err)
	case errors.Is(err, fsm.ErrTooLarge):
		return tooLarge(codeValueTooLarge, "%v", err)
	case errors.Is(err, fsm.ErrTooMany):
		return tooLarge(codeTooManyOperations, "%v", err)
	case errors.Is(err, fsm.ErrAnswerTooLarge):
		return tooLarge(codeAnswerTooLarge, "%v; nothing was changed", err)
	case errors.Is(err, fsm.ErrFull):
		return &failure{status: http.StatusInsufficientStorage, code: codeQuotaExceeded, detail: err.Error() + " (the setting quota_bytes, which PATCH /settings changes); nothing was changed"}
	case errors.As(err, new(*fsm.PrefixFullError)):
		return &failure{status: http.StatusInsufficientStorage, code: codePrefixQuotaExceeded, detail: err.Error() + "; nothing was changed"}
	case errors.Is(err, fsm.ErrQuota):
		return badRequest(codeInvalidQuota, "%v; nothing was changed", err)
	case errors.Is(err, fsm.ErrNoQuota):
		return &failure{status: http.StatusNotFound, code: codeQuotaNotFound, detail: err.Error() + "; list the quotas to see their prefixes"}
	case errors.Is(err, fsm.ErrNoArchive):
		return &failure{status: http.StatusNotFound, code: codeArchiveNotFound, detail: err.Error() + "; keyval doctor lists the archives"}
	case errors.Is(err, fsm.ErrTooManyArchives):
		return badRequest(codeInvalidArchive, "%v; remove a retired one with keyval archive forget", err)
	case errors.Is(err, fsm.ErrSetting):
		return badRequest(codeInvalidSetting, "%v; nothing was changed", err)
	case errors.Is(err, fsm.ErrReused):
		return &failure{status: http.StatusUnprocessableEntity, code: codeKeyReused, detail: err.Error() + "; nothing was changed: choose a new key for each write"}
	case errors.Is(err, fsm.ErrForgotten):
		return &failure{status: http.StatusUnprocessableEntity, code: codeKeyExpired, detail: err.Error() + ": too many other writes have completed since, or a backup was restored. This request changed nothing. If it was never sent before, send it again with the " + api.HeaderAnswered + " of this response"}
	case errors.Is(err, fsm.ErrAnswerGone):
		return &failure{status: http.StatusUnprocessableEntity, code: codeAnswerGone, detail: err.Error() + ": this time nothing was changed"}
	case errors.Is(err, fsm.ErrNoSession):
		return &failure{status: http.StatusUnprocessableEntity, code: codeSessionNotFound, detail: err.Error() + ": it was closed, was evicted or had too many unacknowledged responses. This request changed nothing; the outcome of an earlier one with the same number is unknown"}
	case errors.Is(err, fsm.ErrAcknowledged):
		return &failure{status: http.StatusUnprocessableEntity, code: codeAcknowledged, detail: err.Error() + "; nothing was changed: give each write its own number"}
	case errors.Is(err, fsm.ErrUnacknowledged):
		return &failure{status: http.StatusUnprocessableEntity, code: codeSessionFull, detail: err.Error() + "; nothing was changed: acknowledge the responses that you have received"}
	case errors.Is(err, fsm.ErrStaged):
		return &failure{status: http.StatusConflict, code: codeRestorationLost, detail: err.Error() + "; nothing was changed: start again from the first part"}
	case errors.Is(err, fsm.ErrBackup):
		return &failure{status: http.StatusUnprocessableEntity, code: codeUnusableBackup, detail: err.Error() + "; nothing was changed"}
	case errors.As(err, &compacted):
		return &failure{status: http.StatusGone, code: codeCompacted, oldest: compacted.Oldest, detail: err.Error() + "; nothing was changed"}
	case errors.Is(err, fsm.ErrFutureRevision):
		return badRequest(codeFutureRevision, "%v; nothing was changed", err)
	case errors.Is(err, fsm.ErrNoKey):
		return &failure{status: http.StatusNotFound, code: codeKeyNotFound, detail: err.Error() + ", so there is nothing to keep; nothing was changed"}
	case errors.Is(err, fsm.ErrNoLease):
		return &failure{status: http.StatusNotFound, code: codeLeaseNotFound, detail: err.Error() + ": it expired, was revoked or was never granted; nothing was changed"}
	}
	return &failure{status: http.StatusUnprocessableEntity, code: codeRefused, detail: err.Error()}
}

// Problem codes for authentication, users, roles and tokens.
const (
	codeInvalidName       = "invalid_name"       // 400: the name is not valid for a user, role or token
	codeInvalidPassword   = "invalid_password"   // 400: the password is not valid; it must have 1 to 4096 bytes
	codeInvalidPermission = "invalid_permission" // 400: the permission covers no keys, grants no access or has an unknown name
	codeMissingField      = "missing_field"      // 400: the body lacks a required field
	codeNoLogin           = "no_login"           // 400: the client is not logged in, so it cannot log out

	codeUnauthorized = "unauthorized" // 401: authentication is required, and the credentials are missing, wrong, expired or revoked
	codeForbidden    = "forbidden"    // 403: the user lacks the permission that the detail names

	codeUserNotFound       = "user_not_found"       // 404: no such user
	codeRoleNotFound       = "role_not_found"       // 404: no such role, or the user does not have it
	codePermissionNotFound = "permission_not_found" // 404: the role does not have the permission
	codeTokenNotFound      = "token_not_found"      // 404: no such token

	codeUserExists = "user_exists" // 409: a user with that name exists
	codeRoleExists = "role_exists" // 409: a role with that name exists
	codeRootRole   = "root_role"   // 409: the role root cannot be changed
	codeNoRoot     = "no_root"     // 409: no user would be left who can manage users
	codeNotSecured = "not_secured" // 409: authentication cannot be required until the nodes have certificates
	codeTooMany    = "too_many"    // 409: the limit on users, roles, permissions or tokens is reached

	codeTooManyAttempts = "too_many_attempts" // 429: too many wrong passwords were sent for this name, or from this address

	codeUpgradeFirst = "upgrade_first" // 503: a member runs a release that lacks the feature, or holds an older format with -max-format
)

// howToLogIn ends the detail of each 401.
const howToLogIn = "log in with " + loginCommand + ", or send an Authorization header with a Bearer token or Basic credentials"

const loginCommand = "keyval login URL"

// plainHost matches a Host header that is safe to paste into a shell.
var plainHost = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[\w.:\[\]-]{1,260}$`) })

// withLoginURL puts the address of the request into the advice to log in.
func withLoginURL(detail string, r *http.Request) string {
	if r.TLS == nil || !plainHost().MatchString(r.Host) {
		return detail
	}
	return strings.Replace(detail, loginCommand, "keyval login https://"+r.Host, 1)
}

// challenges is the WWW-Authenticate header of a 401 response.
var challenges = []string{`Bearer realm="keyval"`, `Basic realm="keyval", charset="UTF-8"`}

// challengesTo omits Basic for requests from scripts. Otherwise the browser would show its own
// password dialog, and the script, which has a better one, would have to wait for it.
func challengesTo(r *http.Request) []string {
	if r.Header.Get("Sec-Fetch-Dest") == "empty" {
		return challenges[:1]
	}
	return challenges
}

// accessProblems maps access errors to their status and code.
var accessProblems = []struct {
	err    error
	status int
	code   string
}{
	{access.ErrUserGone, http.StatusForbidden, codeForbidden},
	{fsm.ErrNotOwner, http.StatusForbidden, codeForbidden},
	{access.ErrName, http.StatusBadRequest, codeInvalidName},
	{credentials.ErrPassword, http.StatusBadRequest, codeInvalidPassword},
	{credentials.ErrHash, http.StatusBadRequest, codeInvalidPassword},
	{access.ErrPermission, http.StatusBadRequest, codeInvalidPermission},
	{access.ErrNoToken, http.StatusBadRequest, codeMissingField},
	{access.ErrNoUser, http.StatusNotFound, codeUserNotFound},
	{access.ErrNoRole, http.StatusNotFound, codeRoleNotFound},
	{access.ErrNotGranted, http.StatusNotFound, codePermissionNotFound},
	{access.ErrUserExists, http.StatusConflict, codeUserExists},
	{access.ErrRoleExists, http.StatusConflict, codeRoleExists},
	{access.ErrRootRole, http.StatusConflict, codeRootRole},
	{access.ErrNoRoot, http.StatusConflict, codeNoRoot},
	{access.ErrTooMany, http.StatusConflict, codeTooMany},
}

var serviceProblems = map[service.Reason]failure{
	service.MisplacedCredentials: {status: http.StatusBadRequest, code: codeUnsupportedHeader},
	service.NoAPI:                {status: http.StatusBadRequest, code: codeNotFound},
	service.Forbidden:            {status: http.StatusForbidden, code: codeForbidden},
	service.NotSecured:           {status: http.StatusConflict, code: codeNotSecured},
	service.NoRoot:               {status: http.StatusConflict, code: codeNoRoot},
	service.Busy:                 {status: http.StatusServiceUnavailable, code: codeBusy, retry: true},
}

// accessFailure converts an access control error to a failure. It returns nil for other errors.
func accessFailure(err error) *failure {
	var slow *credentials.ThrottledError
	var refused *service.Error
	switch {
	case errors.As(err, &refused) && refused.Reason != service.BadCredentials:
		f := serviceProblems[refused.Reason]
		f.detail = refused.Detail
		return &f
	case errors.As(err, &slow):
		return &failure{status: http.StatusTooManyRequests, code: codeTooManyAttempts, detail: err.Error(), after: slow.After}
	case refused != nil, errors.Is(err, service.ErrUnauthenticated), errors.Is(err, credentials.ErrInvalid), errors.Is(err, credentials.ErrExpired), errors.Is(err, credentials.ErrJoinOnly),
		errors.Is(err, access.ErrRevoked):
		return &failure{status: http.StatusUnauthorized, code: codeUnauthorized, detail: err.Error() + "; " + howToLogIn}
	case errors.As(err, new(*access.DeniedError)):
		return &failure{status: http.StatusForbidden, code: codeForbidden, detail: err.Error()}
	case errors.Is(err, command.ErrTooNew):
		return &failure{
			status: http.StatusServiceUnavailable, code: codeUpgradeFirst, retry: true,
			detail: err.Error() + "; nothing was changed",
		}
	}
	for _, p := range accessProblems {
		if errors.Is(err, p.err) {
			return &failure{status: p.status, code: p.code, detail: err.Error() + "; nothing was changed"}
		}
	}
	return nil
}
