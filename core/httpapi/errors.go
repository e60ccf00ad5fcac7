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
	case f.code == api.CodeInternal:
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
			status: http.StatusGatewayTimeout, code: api.CodeOutcomeUnknown, outcome: outcomeUnknown,
			detail: fmt.Sprintf("%v: it may have taken effect, or may yet. Check before you send it again", err),
		}
	case errors.As(err, &notLeader):
		f := unavailable(api.CodeNotLeader, "%v; nothing was changed, send the request there", err)
		f.leader = wirePeer(notLeader.Leader)
		return f
	case errors.Is(err, node.ErrNoLeader):
		return unavailable(api.CodeNoLeader, "%v; nothing was changed. Try again soon. If this persists, too few members are up or reachable", err)
	case errors.Is(err, node.ErrNotCaughtUp), errors.Is(err, node.ErrTooStale):
		return asFailure(readFailure(err))
	case errors.Is(err, node.ErrBusy):
		return unavailable(api.CodeBusy, "%v; nothing was changed, try again", err)
	case errors.Is(err, node.ErrClosed):
		return unavailable(api.CodeShuttingDown, "%v; nothing was changed, try another node", err)
	case errors.As(err, &refusal):
		return &failure{status: refusalStatus(refusal.Code), code: refusal.Code, detail: refusal.Detail}
	}
	if f := accessFailure(err); f != nil {
		return f
	}
	return &failure{
		status: http.StatusInternalServerError, code: api.CodeInternal,
		detail: err.Error(), outcome: outcomeUnknown,
	}
}

// notServedFailure converts the error of a request that could not be forwarded to the leader.
func notServedFailure(err *leaderlink.NotServedError) *failure {
	f := &failure{status: http.StatusServiceUnavailable, detail: err.Error(), leader: wirePeer(err.Leader), retry: true}
	switch err.Reason {
	case leaderlink.Unreachable:
		f.code = api.CodeLeaderUnreachable
	case leaderlink.NoAddress:
		f.code = api.CodeLeaderAddressUnknown
	case leaderlink.OtherCluster:
		f.code = api.CodeNotLeader
	case leaderlink.NotKeyval:
		f.status, f.code, f.retry = http.StatusBadGateway, api.CodeBadGateway, false
	case leaderlink.TooLong:
		f.status, f.code, f.retry = http.StatusBadRequest, api.CodeUnsupportedHeader, false
	}
	return f
}

// refusalStatus returns the status for a join or removal that the leader refused. Most are
// conflicts with the current state of the cluster.
func refusalStatus(c string) int {
	switch c {
	case api.RefusedInvalid:
		return http.StatusBadRequest
	case api.RefusedNotMember:
		return http.StatusNotFound
	case api.RefusedRemoved:
		return http.StatusGone
	case api.RefusedUnreachable:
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
		return badRequest(api.CodeEmptyKey, "%v", err)
	case errors.Is(err, fsm.ErrTooLarge):
		return tooLarge(api.CodeValueTooLarge, "%v", err)
	case errors.Is(err, fsm.ErrTooMany):
		return tooLarge(api.CodeTooManyOperations, "%v", err)
	case errors.Is(err, fsm.ErrAnswerTooLarge):
		return tooLarge(api.CodeAnswerTooLarge, "%v; nothing was changed", err)
	case errors.Is(err, fsm.ErrFull):
		return &failure{status: http.StatusInsufficientStorage, code: api.CodeQuotaExceeded, detail: err.Error() + " (the setting quota_bytes, which PATCH /settings changes); nothing was changed"}
	case errors.As(err, new(*fsm.PrefixFullError)):
		return &failure{status: http.StatusInsufficientStorage, code: api.CodePrefixQuotaExceeded, detail: err.Error() + "; nothing was changed"}
	case errors.Is(err, fsm.ErrQuota):
		return badRequest(api.CodeInvalidQuota, "%v; nothing was changed", err)
	case errors.Is(err, fsm.ErrNoQuota):
		return &failure{status: http.StatusNotFound, code: api.CodeQuotaNotFound, detail: err.Error() + "; list the quotas to see their prefixes"}
	case errors.Is(err, fsm.ErrNoArchive):
		return &failure{status: http.StatusNotFound, code: api.CodeArchiveNotFound, detail: err.Error() + "; keyval doctor lists the archives"}
	case errors.Is(err, fsm.ErrTooManyArchives):
		return badRequest(api.CodeInvalidArchive, "%v; remove a retired one with keyval archive forget", err)
	case errors.Is(err, fsm.ErrSetting):
		return badRequest(api.CodeInvalidSetting, "%v; nothing was changed", err)
	case errors.Is(err, fsm.ErrReused):
		return &failure{status: http.StatusUnprocessableEntity, code: api.CodeIdempotencyKeyReused, detail: err.Error() + "; nothing was changed: choose a new key for each write"}
	case errors.Is(err, fsm.ErrForgotten):
		return &failure{status: http.StatusUnprocessableEntity, code: api.CodeIdempotencyKeyExpired, detail: err.Error() + ": too many other writes have completed since, or a backup was restored. This request changed nothing. If it was never sent before, send it again with the " + api.HeaderAnswered + " of this response"}
	case errors.Is(err, fsm.ErrAnswerGone):
		return &failure{status: http.StatusUnprocessableEntity, code: api.CodeAnswerGone, detail: err.Error() + ": this time nothing was changed"}
	case errors.Is(err, fsm.ErrNoSession):
		return &failure{status: http.StatusUnprocessableEntity, code: api.CodeSessionNotFound, detail: err.Error() + ": it was closed, was evicted or had too many unacknowledged responses. This request changed nothing; the outcome of an earlier one with the same number is unknown"}
	case errors.Is(err, fsm.ErrAcknowledged):
		return &failure{status: http.StatusUnprocessableEntity, code: api.CodeRequestAcknowledged, detail: err.Error() + "; nothing was changed: give each write its own number"}
	case errors.Is(err, fsm.ErrUnacknowledged):
		return &failure{status: http.StatusUnprocessableEntity, code: api.CodeSessionFull, detail: err.Error() + "; nothing was changed: acknowledge the responses that you have received"}
	case errors.Is(err, fsm.ErrStaged):
		return &failure{status: http.StatusConflict, code: api.CodeRestorationLost, detail: err.Error() + "; nothing was changed: start again from the first part"}
	case errors.Is(err, fsm.ErrBackup):
		return &failure{status: http.StatusUnprocessableEntity, code: api.CodeUnusableBackup, detail: err.Error() + "; nothing was changed"}
	case errors.As(err, &compacted):
		return &failure{status: http.StatusGone, code: api.CodeCompacted, oldest: compacted.Oldest, detail: err.Error() + "; nothing was changed"}
	case errors.Is(err, fsm.ErrFutureRevision):
		return badRequest(api.CodeFutureRevision, "%v; nothing was changed", err)
	case errors.Is(err, fsm.ErrNoKey):
		return &failure{status: http.StatusNotFound, code: api.CodeKeyNotFound, detail: err.Error() + ", so there is nothing to keep; nothing was changed"}
	case errors.Is(err, fsm.ErrNoLease):
		return &failure{status: http.StatusNotFound, code: api.CodeLeaseNotFound, detail: err.Error() + ": it expired, was revoked or was never granted; nothing was changed"}
	}
	return &failure{status: http.StatusUnprocessableEntity, code: api.CodeCommandRefused, detail: err.Error()}
}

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
	{access.ErrUserGone, http.StatusForbidden, api.CodeForbidden},
	{fsm.ErrNotOwner, http.StatusForbidden, api.CodeForbidden},
	{access.ErrName, http.StatusBadRequest, api.CodeInvalidName},
	{credentials.ErrPassword, http.StatusBadRequest, api.CodeInvalidPassword},
	{credentials.ErrHash, http.StatusBadRequest, api.CodeInvalidPassword},
	{access.ErrPermission, http.StatusBadRequest, api.CodeInvalidPermission},
	{access.ErrNoToken, http.StatusBadRequest, api.CodeMissingField},
	{access.ErrNoUser, http.StatusNotFound, api.CodeUserNotFound},
	{access.ErrNoRole, http.StatusNotFound, api.CodeRoleNotFound},
	{access.ErrNotGranted, http.StatusNotFound, api.CodePermissionNotFound},
	{access.ErrUserExists, http.StatusConflict, api.CodeUserExists},
	{access.ErrRoleExists, http.StatusConflict, api.CodeRoleExists},
	{access.ErrRootRole, http.StatusConflict, api.CodeRootRole},
	{access.ErrNoRoot, http.StatusConflict, api.CodeNoRoot},
	{access.ErrTooMany, http.StatusConflict, api.CodeTooMany},
}

var serviceProblems = map[service.Reason]failure{
	service.MisplacedCredentials: {status: http.StatusBadRequest, code: api.CodeUnsupportedHeader},
	service.NoAPI:                {status: http.StatusBadRequest, code: api.CodeNotFound},
	service.Forbidden:            {status: http.StatusForbidden, code: api.CodeForbidden},
	service.NotSecured:           {status: http.StatusConflict, code: api.CodeNotSecured},
	service.NoRoot:               {status: http.StatusConflict, code: api.CodeNoRoot},
	service.Busy:                 {status: http.StatusServiceUnavailable, code: api.CodeBusy, retry: true},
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
		return &failure{status: http.StatusTooManyRequests, code: api.CodeTooManyAttempts, detail: err.Error(), after: slow.After}
	case refused != nil, errors.Is(err, service.ErrUnauthenticated), errors.Is(err, credentials.ErrInvalid), errors.Is(err, credentials.ErrExpired), errors.Is(err, credentials.ErrJoinOnly),
		errors.Is(err, access.ErrRevoked):
		return &failure{status: http.StatusUnauthorized, code: api.CodeUnauthorized, detail: err.Error() + "; " + howToLogIn}
	case errors.As(err, new(*access.DeniedError)):
		return &failure{status: http.StatusForbidden, code: api.CodeForbidden, detail: err.Error()}
	case errors.Is(err, command.ErrTooNew):
		return &failure{
			status: http.StatusServiceUnavailable, code: api.CodeUpgradeFirst, retry: true,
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
