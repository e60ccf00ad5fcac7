package client

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/client/internal/onecluster"
)

// call is one request, across all its attempts.
type call struct {
	method     string
	path       string      // escaped, with the query
	header     http.Header // nil for none
	accept     string      // empty for JSON
	session    string      // the write's position in the session, if it uses one
	key        string      // otherwise its idempotency key
	after      string      // how many writes with such a key the cluster had answered before the first attempt
	message    string      // percent-encoded
	body       []byte
	changes    []Range       // the keys that it may change
	routine    bool          // see isRoutine
	renews     bool          // a lease
	dryRun     bool          // it only reads, although it is a POST
	idempotent bool          // serving it twice has the same effect as serving it once
	revokes    bool          // it may revoke the caller's credential, so a retry could not learn its outcome
	secret     bool          // the body must not be sent in cleartext
	extraTime  time.Duration // added to the client's timeout

	state       *clusterState // nil for any cluster
	bound       bool          // it is meaningful only in that cluster
	minRevision uint64        // the revision that it waits for

	// For rebuilding the path of a read when the cluster is replaced.
	base  string
	query url.Values
	fresh bool // it waits for the newest revision that the client has seen

	invalid   error // why its options are refused
	byDefault bool  // the caller of a read named no level

	refusals   refusals // of its attempts so far
	unanswered []unanswered
	inUse      context.Context // ends the current attempt if its node is abandoned; nil if it must stay there
}

func (c *call) reads() bool { return c.method == http.MethodGet || c.dryRun }

// repeatable reports whether the request can be retried even if it may have been served.
func (c *call) repeatable() bool { return c.reads() || c.idempotent || c.key != "" || c.session != "" }

// settledBy reports whether err is the outcome of all attempts of c. Unlike other refusals, a failed
// condition is remembered under the write's identity. An attempt that was applied earlier would have
// supplied the response instead, and one that arrives later is not applied. For an idempotency key, that
// needs a cluster that counts its responses: one that does not may have forgotten the key.
func (c *call) settledBy(err error) bool {
	e, ok := errors.AsType[*Error](err)
	if !ok || e.Code != api.CodePreconditionFailed {
		return false
	}
	return c.session != "" || c.key != "" && e.counted
}

// fields returns the header fields of c in the form that streams use.
func (c *call) fields() mux.Fields {
	f := mux.FieldsOf(c.header)
	for _, one := range [...]struct{ name, value string }{
		{"Accept", c.accept},
		{api.HeaderSession, c.session},
		{api.HeaderIdempotencyKey, c.key},
		{api.HeaderAnswered, c.after},
		{api.HeaderMessage, c.message},
	} {
		if one.value != "" {
			f = f.With(one.name, one.value)
		}
	}
	if c.byDefault {
		f = f.With(api.HeaderConsistency, api.DefaultConsistency)
	}
	return f
}

// fields returns the header fields of r plus those that Options.Header derives from ctx.
func (c *Client) fields(ctx context.Context, r *call) mux.Fields {
	f := r.fields()
	if c.header == nil {
		return f
	}
	for name, values := range c.header.Header(ctx) {
		for _, value := range values {
			if !strings.ContainsAny(name+value, "\r\n") { // which would end the field
				f = f.With(http.CanonicalHeaderKey(name), value)
			}
		}
	}
	return f
}

// response is a node's reply to a request that it served.
type response struct {
	node                  string // the node that served it
	revision, modRevision uint64 // 0 if absent
	body                  []byte
}

// maxResponse exceeds the size of any valid response, in bytes.
const maxResponse = 256 << 20

// do sends r until it is served, is refused or times out. If the cluster was replaced and r
// was not served, do sends r to the new cluster, unless r is bound to the old one.
func (c *Client) do(ctx context.Context, r *call) (response, error) {
	if r.invalid != nil {
		return response{}, r.invalid
	}
	for {
		if r.state == nil {
			r.state = c.state.Load()
		}
		if !onecluster.Allows(ctx, r.state) {
			return response{}, replacedError{ErrReplaced}
		}
		a, err := c.doWithRetries(ctx, r)
		if err == nil || !errors.Is(err, ErrReplaced) || errors.Is(err, ErrUnknownOutcome) || r.bound || r.session != "" {
			return a, err
		}
		r.state = c.state.Load()
		if r.query != nil {
			r.buildPath()
		}
	}
}

// doWithRetries is the retry loop of do for a single cluster.
func (c *Client) doWithRetries(ctx context.Context, r *call) (response, error) {
	if ctx.Err() != nil {
		return response{}, fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())
	}
	if r.key != "" {
		r.after = strconv.FormatUint(r.state.answered.Load(), 10)
	}
	end, within := time.Now().Add(c.timeout+r.extraTime), c.timeout
	if r.revokes {
		within += r.extraTime
	} else if r.repeatable() {
		within = c.firstAttemptTimeout(ctx, len(r.body))
	}
	a, err := c.try(ctx, r, within)
	if err == nil { // the common case needs no timers
		return a, nil
	}
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	outcome := ErrUnavailable
	deadline, _ := ctx.Deadline()
	lastRetry := deadline.Add(-min(time.Until(deadline)/4, retryMargin))
	for try := 0; ; try++ {
		if errors.Is(err, context.DeadlineExceeded) {
			within = min(2*within, c.timeout+r.extraTime)
		}
		err = c.checkReplaced(ctx, r, err)
		switch kindOf(err) {
		case permanent:
			if errors.Is(outcome, ErrUnknownOutcome) && dependsOnState(err) && !r.settledBy(err) {
				return response{}, fmt.Errorf("%w: one attempt may still take effect, and its retry was refused: %w", outcome, err)
			}
			return response{}, err
		case indeterminate:
			if !r.reads() {
				outcome = ErrUnknownOutcome
			}
			if !r.repeatable() {
				return response{}, fmt.Errorf("%w: %w", outcome, err)
			}
		}
		hold := c.requestedDelay(r, err)
		if hold > max(time.Until(deadline), 0) {
			return response{}, fmt.Errorf("%w: %w before the node accepts a retry: %w", outcome, context.DeadlineExceeded, err)
		}
		sleep(ctx, max(hold, backoff(try)))
		if !r.reads() && errors.Is(outcome, ErrUnavailable) && time.Now().After(lastRetry) {
			<-ctx.Done()
		}
		if ctx.Err() != nil {
			return response{}, fmt.Errorf("%w: %w; last error: %w", outcome, ctx.Err(), r.refusals.explain(err))
		}
		if a, err = c.try(ctx, r, within); err == nil {
			return a, nil
		}
	}
}

// retryMargin is the time before its deadline in which a write that was only refused is not retried. If the
// deadline cut that attempt off, the outcome would become unknown.
const retryMargin = 250 * time.Millisecond

// attemptTimeout limits the first attempt of a repeatable request. The limit doubles after
// each attempt that times out.
const attemptTimeout = 3 * time.Second

// firstAttemptTimeout extends attemptTimeout by the time that a body of the given size takes on a thin
// link, as long as half of the call's time remains for another node.
func (c *Client) firstAttemptTimeout(ctx context.Context, size int) time.Duration {
	const bytesPerSecond = 32 << 10
	within := attemptTimeout
	if size >= bytesPerSecond {
		left := c.timeout
		if deadline, ok := ctx.Deadline(); ok {
			left = min(left, time.Until(deadline))
		}
		within = max(within, min(within+time.Duration(size/bytesPerSecond)*time.Second, left/2))
	}
	return min(within, c.timeout)
}

// try sends r once and waits at most within for the response.
func (c *Client) try(ctx context.Context, r *call, within time.Duration) (response, error) {
	if err := c.identify(ctx, r.state, within/2); err != nil {
		return response{}, err
	}
	var e *endpoint
	if r.reads() {
		e = c.next()
	} else {
		e = c.forWrites(ctx, within/2)
	}
	if r.inUse = nil; r.repeatable() {
		r.inUse = e.inUse.Load().ctx
		c.join(e, &e.callers, callSilence)
		defer e.callers.leave()
	}
	began := time.Now()
	a, err := c.send(ctx, e, r, began.Add(within))
	if err != nil {
		if r.inUse != nil && r.inUse.Err() != nil && errors.Is(err, context.Canceled) {
			return response{}, fmt.Errorf("%s: %w", e.url, errAbandoned)
		}
		r.refusals.record(e, err)
		switch {
		case kindOf(err) == permanent:
		case ctx.Err() == nil:
			c.failedAt(e, err, time.Since(began))
		case errors.Is(ctx.Err(), context.DeadlineExceeded): // it may be slow or down
			c.markSilent(e, 0)
		}
		return response{}, err
	}
	e.noteLatency(time.Since(began))
	if !r.reads() {
		c.servedBy(e, a.node)
	}
	return a, nil
}

// initialBackoff is the longest delay after the first attempt.
const initialBackoff = 20 * time.Millisecond

// backoff returns an exponential delay with full jitter, so that clients do not all retry at
// once. It doubles only with every fifth attempt, so that it adds little to the time already waited.
func backoff(tries int) time.Duration {
	return rand.N(min(initialBackoff<<min(tries/5, 10), time.Second))
}

// sleep waits for d, or until ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	wait := time.NewTimer(d)
	defer wait.Stop()
	select {
	case <-wait.C:
	case <-ctx.Done():
	}
}

// send sends r to e and reads the whole response.
func (c *Client) send(ctx context.Context, e *endpoint, r *call, until time.Time) (a response, _ error) {
	if r.secret && e.cleartext {
		return response{}, cleartextError(e)
	}
	defer func() {
		if len(a.body) > maxRoutineResponse && r.isRoutine() {
			e.largeUntil.Store(c.clock() + int64(recurringPause))
		}
	}()
	if r.renews {
		e.renewals.Add(1)
		defer e.renewals.Add(-1)
	}
	defer e.calls.Add(-1)
	if s := c.streamTo(ctx, e, r, e.calls.Add(1)); s != nil {
		if a, err := c.sendOn(ctx, s, e, r, until); !errors.Is(err, mux.ErrNotStarted) {
			return a, err
		}
	}
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	if r.inUse != nil {
		defer context.AfterFunc(r.inUse, cancel)()
	}
	resp, err := c.open(ctx, e, r)
	if err != nil {
		return response{}, err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	body, err := readAll(resp)
	return response{resp.Header.Get(api.HeaderNode), revisionIn(resp.Header), modRevisionIn(resp.Header), body}, err
}

// open sends r to e and returns a successful response. The caller must close its body.
func (c *Client) open(ctx context.Context, e *endpoint, r *call) (*http.Response, error) {
	if err := c.checkCleartext(e); err != nil {
		return nil, err
	}
	// A bytes.Reader lets net/http retry a request that it certainly did not send.
	req, err := http.NewRequestWithContext(ctx, r.method, e.url+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	for name, values := range c.fields(ctx, r).Header() {
		if name == api.HeaderIdempotencyKey {
			// Under its canonical name, the header would let net/http replay a request that
			// may have been served (Request.isReplayable) and report only the second result.
			name = strings.ToLower(name)
		}
		req.Header[name] = values
	}
	if c.authorization != "" {
		req.Header["Authorization"] = []string{c.authorization}
	}
	if r.state != nil && r.state.id() != "" {
		req.Header[api.HeaderCluster] = []string{r.state.id()}
	}
	resp, err := c.transport.RoundTrip(req)
	if c.authorization == "" && errors.As(err, new(x509.UnknownAuthorityError)) {
		return nil, fmt.Errorf("%s: %w: trust its authority with Options.TLS, or run keyval login %s and use ReadLogin", e.url, err, e.url)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", e.url, err)
	}
	e.answered()
	r.state.observe(clusterIn(resp.Header), revisionIn(resp.Header))
	r.state.observeAnswered(resp.Header.Get(api.HeaderAnswered))
	if resp.StatusCode == http.StatusOK && resp.Header.Get(api.HeaderNode) != "" {
		return resp, nil
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	body, err := readAll(resp)
	if err != nil {
		return nil, err
	}
	return nil, responseError(e, resp.StatusCode, resp.Header, body)
}

// responseError converts an error response to an [*Error].
func responseError(e *endpoint, status int, header http.Header, body []byte) error {
	refusal := &Error{Revision: revisionIn(header), ModRevision: modRevisionIn(header), RetryAfter: retryAfter(header)}
	refusal.counted = header.Get(api.HeaderAnswered) != ""
	refusal.overHTTPS = strings.HasPrefix(header.Get("Location"), "https://")
	if api.Unmarshal(body, &refusal.Problem) != nil || refusal.Code == "" {
		refusal.Problem = api.Problem{
			Detail: fmt.Sprintf("%s answered %s, but not as keyval does: is it the HTTP address of a node?", e.url, http.StatusText(status)),
		}
	}
	refusal.Status = status
	return refusal
}

func readAll(resp *http.Response) ([]byte, error) {
	if 0 < resp.ContentLength && resp.ContentLength <= maxResponse {
		body := make([]byte, resp.ContentLength)
		n, err := io.ReadFull(resp.Body, body)
		return body[:n], err
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse+1))
	if err == nil && len(body) > maxResponse {
		err = fmt.Errorf("%w: it exceeds %d bytes", errUnreadable, maxResponse)
	}
	return body, err
}

// revisionIn returns the revision of a response, or 0 if it has none.
func revisionIn(h http.Header) uint64 { return parseRevision(h.Get(api.HeaderRevision)) }

// modRevisionIn returns the revision in the ETag of a response, or 0 if it has none.
func modRevisionIn(h http.Header) uint64 {
	revision, _ := api.ParseETag(h.Get("ETag"))
	return revision
}

func parseRevision(text string) uint64 {
	revision, _ := strconv.ParseUint(text, 10, 64)
	return revision
}

func unmarshal(body []byte, into any) error {
	if err := api.Unmarshal(body, into); err != nil {
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return nil
}

// requestedDelay returns how long r must wait after a failure because of Retry-After. Only the
// leader serves writes, but reads can go to any node that is not being skipped.
func (c *Client) requestedDelay(r *call, failure error) time.Duration {
	var refused *Error
	if !errors.As(failure, &refused) || refused.RetryAfter == 0 {
		return 0
	}
	// The rate limit is per client, so another node is no way around it.
	if refused.Status == http.StatusTooManyRequests {
		return refused.RetryAfter
	}
	if r.reads() && c.hasAvailable() {
		return 0
	}
	// Other causes, such as an election, can end at any moment, and retrying is cheap.
	if refused.Code != api.CodeBusy && refused.Code != "" {
		return 0
	}
	return refused.RetryAfter + rand.N(refused.RetryAfter) // jitter
}

// hasAvailable reports whether any endpoint is not being skipped.
func (c *Client) hasAvailable() bool { return slices.ContainsFunc(c.endpoints, c.available) }

func (c *Client) available(e *endpoint) bool {
	return !e.silent.Load() && c.clock() >= e.skipUntil.Load()
}

// retryAfter parses the Retry-After header in either form of RFC 9110, section 10.2.3. It
// returns 0 if the header is missing or invalid.
func retryAfter(h http.Header) time.Duration {
	text := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(text, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(h.Get("Date")) // from the same clock
	if err != nil {
		return 0
	}
	return max(0, at.Sub(now))
}
