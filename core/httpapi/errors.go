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
const (
	// 400: the request is invalid, and retrying will not help.
	codeMalformedJSON          = "malformed_json"          // not JSON, or more than one value, or text that is not valid Unicode
	codeInvalidType            = "invalid_type"            // the JSON has the wrong shape for the call
	codeDuplicateKey           = "duplicate_key"           // a key appears twice in one object
	codeEmptyObject            = "empty_object"            // a write of no keys
	codeEmptyKey               = "empty_key"               // a key of no bytes
	codeUnknownField           = "unknown_field"           // a field that the call does not know
	codeInvalidParameter       = "invalid_parameter"       // a query parameter with a wrong value
	codeUnsupportedParameter   = "unsupported_parameter"   // a query parameter that this version does not know
	codeUnsupportedConsistency = "unsupported_consistency" // an unknown consistency level
	codeUnsupportedHeader      = "unsupported_header"      // a header that this version does not honour
	codeDuplicateField         = "duplicate_field"         // a field appears twice in one object
	codeInvalidOperation       = "invalid_operation"       // an unknown operation in a transaction
	codeInvalidCondition       = "invalid_condition"       // If-Match or If-None-Match is neither * nor one ETag
	codeInvalidCursor          = "invalid_cursor"          // a malformed cursor, or one from another listing
	codeInvalidLease           = "invalid_lease"           // a malformed lease id
	codeInvalidTTL             = "invalid_ttl"             // a TTL that is out of range
	codeInvalidSetting         = "invalid_setting"         // an invalid value for a setting
	codeInvalidIdempotencyKey  = "invalid_idempotency_key" // an Idempotency-Key that is empty, too long or repeated
	codeInvalidSession         = "invalid_session"         // a malformed session id or Keyval-Session
	codeMalformedFrame         = "malformed_frame"         // a frame on a stream is not an operation
	codeUnsupportedOperation   = "unsupported_operation"   // a stream does not carry this call
	codeFutureRevision         = "future_revision"         // a revision that this node has not reached
	codeFutureTime             = "future_time"             // a revert to a time that has not come
	codeInvalidMessage         = "invalid_message"         // a Keyval-Message that is too long or is not text
	codeUnsupportedBody        = "unsupported_body"        // the call takes no body
	codeUnreadableBody         = "unreadable_body"         // the body ended early or is wrongly framed

	codeCrossOrigin      = "cross_origin"       // 403: a browser sent it for a page on another site
	codeNotFound         = "not_found"          // 404: no such path
	codeKeyNotFound      = "key_not_found"      // 404: no such key
	codeLeaseNotFound    = "lease_not_found"    // 404: the lease never existed or has ended
	codeMethodNotAllowed = "method_not_allowed" // 405; Allow lists the methods
	codeRequestTimeout   = "request_timeout"    // 408: timed out reading the body
	codeCompacted        = "compacted"          // 410: the revision was compacted; oldest_revision is still available

	codeChanged           = "changed"              // 409: keys changed after the expected revision of a revert
	codeHistoryIncomplete = "history_incomplete"   // 409 for a revert, 410 for a read: earlier versions are no longer known
	codeDiscarded         = "discarded_by_restore" // 410: the time lies between a backup and its restore
	codeClockAhead        = "clock_ahead"          // 503: the history is ahead of this node's clock
	codeBeforeHistory     = "before_history"       // 410: the time precedes the history

	codePreconditionFailed = "precondition_failed" // 412: If-Match or If-None-Match does not hold

	// 413; the detail names the limit.
	codeKeyTooLong        = "key_too_long"
	codeValueTooLarge     = "value_too_large"
	codeBodyTooLarge      = "body_too_large"
	codeTooManyOperations = "too_many_operations"
	codeRevertTooLarge    = "revert_too_large"
	codeAnswerTooLarge    = "answer_too_large" // what a transaction would read

	codeRangeNotSatisfiable = "range_not_satisfiable" // 416: the value ends before the Range begins

	codeRefused         = "command_refused"         // 422: the state machine refused the command; nothing changed
	codeKeyReused       = "idempotency_key_reused"  // 422: the Idempotency-Key belongs to another request
	codeKeyExpired      = "idempotency_key_expired" // 422: it is no longer known whether the write was applied
	codeAnswerGone      = "answer_gone"             // 422: the transaction was applied before; what it read is gone
	codeSessionNotFound = "session_not_found"       // 422: the session never existed or has ended
	codeAcknowledged    = "request_acknowledged"    // 422: the client already acknowledged the response to this request
	codeSessionFull     = "session_full"            // 422: the session has too many unacknowledged responses
	codeTooManyRequests = "too_many_requests"       // 429: the client exceeds its rate limit
	codeQuotaExceeded   = "quota_exceeded"          // 507: the cluster's quota is reached; deletes still work

	codeRestorationLost = "restoration_lost" // 409: the parts of the backup are not those that were sent
	codeBackupTooLarge  = "backup_too_large" // 422: the restore does not fit in a member's memory
	codeUnusableBackup  = "unusable_backup"  // 422: damaged, newer than the cluster, or not a backup

	// 307 and 421 name the leader. 503: a request was forwarded to a node that is not the leader;
	// it was not proposed.
	codeNotLeader = "not_leader"

	codeOtherCluster = "other_cluster" // 421: the node is not in the cluster that Keyval-Cluster names

	// 503: certainly not proposed; try again soon.
	codeNoLeader             = "no_leader"
	codeLeaderUnreachable    = "leader_unreachable"     // no connection to the leader
	codeLeaderAddressUnknown = "leader_address_unknown" // the leader has not announced its HTTP address
	codeNotCaughtUp          = "not_caught_up"          // a read on a node that has just started
	codeTooStale             = "too_stale"              // the node's state is older than max_stale, or its permissions may be outdated
	codeRevisionNotReached   = "revision_not_reached"   // the node did not reach min_revision in time
	codeReadTimeout          = "read_timeout"           // leadership was not confirmed in time
	codeTooManyWatches       = "too_many_watches"       // the node has reached its watch limit
	codeBusy                 = "busy"
	codeShuttingDown         = "shutting_down"

	// With "outcome": "unknown".
	codeOutcomeUnknown = "outcome_unknown" // 504
	codeBadGateway     = "bad_gateway"     // 502: the server at the leader's address is not keyval

	codeInternal = "internal" // 500: a bug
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
	codeInvalidName       = "invalid_name"       // 400: not a valid name for a user, role or token
	codeInvalidPassword   = "invalid_password"   // 400: not a valid password
	codeInvalidPermission = "invalid_permission" // 400: it covers no keys, grants no access or names an unknown administrative permission
	codeMissingField      = "missing_field"      // 400: the body lacks a required field
	codeNoLogin           = "no_login"           // 400: nothing to log out of

	codeUnauthorized = "unauthorized" // 401: the client is not authenticated
	codeForbidden    = "forbidden"    // 403: the user lacks the permission or right

	codeUserNotFound       = "user_not_found"       // 404
	codeRoleNotFound       = "role_not_found"       // 404: no such role, or not one of the user's
	codePermissionNotFound = "permission_not_found" // 404: the role does not have it
	codeTokenNotFound      = "token_not_found"      // 404

	codeUserExists = "user_exists" // 409
	codeRoleExists = "role_exists" // 409
	codeRootRole   = "root_role"   // 409: the role root cannot be changed
	codeNoRoot     = "no_root"     // 409: no user could manage users
	codeNotSecured = "not_secured" // 409: access cannot be enforced without certificates
	codeTooMany    = "too_many"    // 409: users, roles, permissions or tokens

	codeTooManyAttempts = "too_many_attempts" // 429: wrong passwords

	codeUpgradeFirst = "upgrade_first" // 503: a member runs a release without users
)

// howToLogIn ends the detail of each 401.
const howToLogIn = "log in with " + loginCommand + ", or send an Authorization header with a Bearer token or Basic credentials"

const loginCommand = "keyval login URL"

// plainHost matches a Host header that is safe to paste into a shell.
var plainHost = regexp.MustCompile(`^[\w.:\[\]-]{1,260}$`)

// withLoginURL puts the address of the request into the advice to log in.
func withLoginURL(detail string, r *http.Request) string {
	if r.TLS == nil || !plainHost.MatchString(r.Host) {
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
			detail: err.Error() + "; nothing was changed. A new cluster first has to learn its members' versions: try again soon",
		}
	}
	for _, p := range accessProblems {
		if errors.Is(err, p.err) {
			return &failure{status: p.status, code: p.code, detail: err.Error() + "; nothing was changed"}
		}
	}
	return nil
}
