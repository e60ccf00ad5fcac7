package httpapi

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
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

// withDetail returns a copy of f with another detail.
func (f failure) withDetail(detail string) *failure {
	f.detail = detail
	return &f
}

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
		w.setCommon(w.Header())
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
	_ = w.sendJSON(f.status, typeProblem, problem) // strings always marshal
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

// asFailure converts any error to a failure.
func asFailure(err error) *failure {
	if known, ok := errors.AsType[*failure](err); ok {
		return known
	}
	return newFailure(err, service.ProblemOf(err))
}

// refusedCommand converts the error of a command that the state machine refused.
func refusedCommand(err error) *failure { return newFailure(err, service.ProblemOfResult(err)) }

// newFailure adds this API's advice and fields to the problem of an error.
func newFailure(err error, p service.Problem) *failure {
	f := &failure{status: p.Status, code: p.Code, retry: p.Status == http.StatusServiceUnavailable}
	if !p.Unchanged {
		f.outcome = outcomeUnknown
	}
	more, ok := advice[p.Code]
	if !ok {
		more = AdviceUnchanged
	}
	f.detail = err.Error() + more
	f.describe(err)
	return f
}

// describe copies the fields of err. Some errors also replace the advice of their code.
func (f *failure) describe(err error) {
	if f.outcome == outcomeUnknown {
		return // its cause does not tell what happened
	}
	for cause := err; cause != nil; cause = errors.Unwrap(cause) {
		switch e := cause.(type) { //nolint:errorlint // the loop unwraps
		case *service.Error:
			if f.code != api.CodeUnauthorized {
				f.detail = e.Detail
			}
		case *node.Refusal:
			f.detail = e.Detail
		case *node.NotLeaderError:
			f.leader = wirePeer(e.Leader)
		case *node.LeaderlessError:
			if !e.Behind {
				f.detail = err.Error() + ": ask another node, or start members until a majority is up; without one, stop this node and save its data with keyval log backup"
			}
		case *leaderlink.NotServedError:
			f.detail, f.leader = e.Error(), wirePeer(e.Leader)
		case *leaderlink.RestoredError:
			f.detail, f.newest, f.retry = err.Error()+AdviceNoMinRevision, &e.Newest, false
		case *ratelimit.ExceededError:
			setting := "max_requests_per_second"
			if e.AtOnce {
				setting = "max_requests_at_once"
			}
			f.detail, f.after = fmt.Sprintf("%v (the setting %s); nothing was changed: try again later", e, setting), e.After
		case *credentials.ThrottledError:
			f.after = e.After
		case *access.DeniedError:
			f.detail = err.Error()
		case *fsm.CompactedError:
			f.oldest = e.Oldest
		case *fsm.BeforeHistoryError:
			if e.Time.IsZero() {
				f.detail = "this node has not heard from a leader yet, so it cannot tell where the history begins"
			} else {
				f.begin = &api.Moment{Revision: e.Revision, Time: e.Time.UTC()} //nolint:forbidigo // it is only shown
			}
		case *fsm.RestoredError:
			if e.Foreign {
				f.detail = err.Error() + ": choose a later time, or restore a backup of this cluster"
			}
		case *fsm.ChangedError:
			f.keys = e.KeyList
		case *fsm.IncompleteError:
			f.keys = e.KeyList
		}
	}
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
