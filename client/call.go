package client

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
)

// call is one request, however often it is sent.
type call struct {
	method  string
	path    string      // escaped, with the query
	header  http.Header // nil for none
	accept  string      // empty for JSON
	session string      // the write's place in one, or
	key     string      // what else makes it safe to repeat, with
	after   string      // how many writes with one were answered before its first try
	body    []byte
	again   bool          // it may be served twice: that changes no more than once
	secret  bool          // the body is for nobody else to read
	work    time.Duration // that it is to a node, beside what any call may take

	of      *known // nil for any cluster
	bound   bool   // it means something to that one alone
	atLeast uint64 // revision that it waits for

	// Of a read that can go on in another cluster.
	base  string
	query url.Values
	fresh bool // it waits for all that the client has seen
}

func (r *call) reads() bool { return r.method == http.MethodGet }

// repeatable says whether the request may be sent again when it may have been
// served.
func (r *call) repeatable() bool { return r.reads() || r.again || r.key != "" || r.session != "" }

// fields are all that r has, for a stream.
func (r *call) fields() mux.Fields {
	f := mux.FieldsOf(r.header)
	for _, one := range [...]struct{ name, value string }{
		{"Accept", r.accept}, {api.HeaderSession, r.session}, {api.HeaderIdempotencyKey, r.key}, {api.HeaderAnswered, r.after},
	} {
		if one.value != "" {
			f = f.With(one.name, one.value)
		}
	}
	return f
}

// fields are those of r, with what belongs to its context.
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

// answer is what a node answered to a request that it served.
type answer struct {
	node                  string // that served it
	revision, modRevision uint64 // 0 where there is none
	body                  []byte
}

// maxAnswer is more than any answer has, in bytes.
const maxAnswer = 256 << 20

// do sends r until it is served or refused, or time is up. What was not served because
// the cluster was replaced goes to the new one, if it means the same there.
func (c *Client) do(ctx context.Context, r *call) (answer, error) {
	for {
		if r.of == nil {
			r.of = c.known.Load()
		}
		a, err := c.doInOne(ctx, r)
		if err == nil || !errors.Is(err, ErrReplaced) || errors.Is(err, ErrUnknownOutcome) || r.bound || r.session != "" {
			return a, err
		}
		r.of = c.known.Load()
		if r.query != nil {
			r.address()
		}
	}
}

// doInOne is do for the cluster that r is for.
func (c *Client) doInOne(ctx context.Context, r *call) (answer, error) {
	if ctx.Err() != nil {
		return answer{}, fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())
	}
	if r.key != "" {
		r.after = strconv.FormatUint(r.of.answered.Load(), 10)
	}
	end, within := time.Now().Add(c.timeout+r.work), c.timeout
	if r.repeatable() {
		within = min(within, patience)
	}
	a, err := c.try(ctx, r, within)
	if err == nil { // nearly always, so that there is no need for timers yet
		return a, nil
	}
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	outcome := ErrUnavailable
	for try := 0; ; try++ {
		if errors.Is(err, context.DeadlineExceeded) {
			within *= 2
		}
		err = c.judge(ctx, r, err)
		switch fateOf(err) {
		case final:
			if errors.Is(outcome, ErrUnknownOutcome) && mayChange(err) {
				return answer{}, fmt.Errorf("%w: %w", outcome, err)
			}
			return answer{}, err
		case unsettled:
			if !r.reads() {
				outcome = ErrUnknownOutcome
			}
			if !r.repeatable() {
				return answer{}, fmt.Errorf("%w: %w", outcome, err)
			}
		}
		hold := c.holdOff(r, err)
		if until, _ := ctx.Deadline(); hold > time.Until(until) {
			return answer{}, fmt.Errorf("%w: %w before the node takes the call: %w", outcome, context.DeadlineExceeded, err)
		}
		sleep(ctx, max(hold, backoff(try)))
		if ctx.Err() != nil {
			return answer{}, fmt.Errorf("%w: %w; at last: %w", outcome, ctx.Err(), err)
		}
		if a, err = c.try(ctx, r, within); err == nil {
			return a, nil
		}
	}
}

// patience is how long the first try of a request waits for its answer, when
// there may be another. After each that waited in vain, the next waits twice as long.
const patience = 3 * time.Second

// try sends r once, and waits for its answer within some time.
func (c *Client) try(ctx context.Context, r *call, within time.Duration) (answer, error) {
	var e *endpoint
	if r.reads() {
		e = c.next()
	} else {
		e = c.forWrites(ctx, within/2)
	}
	began := time.Now()
	a, err := c.send(ctx, e, r, began.Add(within))
	if err != nil {
		switch {
		case fateOf(err) == final:
		case ctx.Err() == nil:
			c.failedAt(e, err, time.Since(began))
		case errors.Is(ctx.Err(), context.DeadlineExceeded): // it may be slow, or not there
			c.passOver(e, 0)
		}
		return answer{}, err
	}
	if !r.reads() {
		c.servedBy(e, a.node)
	}
	return a, nil
}

// firstPause is how long a client waits at most after its first try.
const firstPause = 20 * time.Millisecond

// backoff is longer after each try, and a random part of that, so that many clients
// do not come back at once.
func backoff(tries int) time.Duration {
	return rand.N(min(firstPause<<min(tries, 10), time.Second))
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

// send sends r to e, and reads the whole answer.
func (c *Client) send(ctx context.Context, e *endpoint, r *call, until time.Time) (answer, error) {
	if r.secret && e.inClear {
		return answer{}, inClear(e)
	}
	defer e.calls.Add(-1)
	if s := c.streamTo(ctx, e, e.calls.Add(1) >= busy); s != nil {
		if a, err := c.sendOn(ctx, s, e, r, until); !errors.Is(err, mux.ErrNotBegun) {
			return a, err
		}
	}
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	resp, err := c.open(ctx, e, r)
	if err != nil {
		return answer{}, err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	body, err := readAll(resp)
	return answer{resp.Header.Get(api.HeaderNode), revisionIn(resp.Header), modRevisionIn(resp.Header), body}, err
}

// open sends r to e, and returns an answer that is not an error. Its body is to
// be closed.
func (c *Client) open(ctx context.Context, e *endpoint, r *call) (*http.Response, error) {
	if err := c.mayTell(e); err != nil {
		return nil, err
	}
	// A reader of bytes lets net/http send again what it certainly did not send.
	req, err := http.NewRequestWithContext(ctx, r.method, e.url+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	for name, values := range c.fields(ctx, r).Header() {
		if name == api.HeaderIdempotencyKey {
			// By its usual name, the key would let net/http send again what may have been
			// served (Request.isReplayable), and tell only how the second time went.
			name = strings.ToLower(name)
		}
		req.Header[name] = values
	}
	if c.authorization != "" {
		req.Header["Authorization"] = []string{c.authorization}
	}
	if r.of != nil && r.of.id() != "" {
		req.Header[api.HeaderCluster] = []string{r.of.id()}
	}
	resp, err := c.transport.RoundTrip(req)
	if c.authorization == "" && errors.As(err, new(x509.UnknownAuthorityError)) {
		return nil, fmt.Errorf("%s: %w: trust its authority with Options.TLS, or run keyval login %s and use ReadLogin", e.url, err, e.url)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", e.url, err)
	}
	e.answered()
	r.of.saw(clusterIn(resp.Header), revisionIn(resp.Header))
	r.of.counted(resp.Header.Get(api.HeaderAnswered))
	if resp.StatusCode == http.StatusOK && resp.Header.Get(api.HeaderNode) != "" {
		return resp, nil
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	body, err := readAll(resp)
	if err != nil {
		return nil, err
	}
	return nil, refusal(e, resp.StatusCode, resp.Header, body)
}

// refusal reads an answer that is an error.
func refusal(e *endpoint, status int, header http.Header, body []byte) error {
	refusal := &Error{Revision: revisionIn(header), ModRevision: modRevisionIn(header), RetryAfter: retryAfter(header)}
	refusal.overHTTPS = strings.HasPrefix(header.Get("Location"), "https://")
	if json.Unmarshal(body, &refusal.Problem) != nil || refusal.Code == "" {
		refusal.Problem = api.Problem{
			Detail: fmt.Sprintf("%s answered %s, but not as keyval does: is it the HTTP address of a node?", e.url, http.StatusText(status)),
		}
	}
	refusal.Status = status
	return refusal
}

func readAll(resp *http.Response) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	if err == nil && len(body) > maxAnswer {
		err = fmt.Errorf("%w: it has more than %d bytes", errUnreadable, maxAnswer)
	}
	return body, err
}

// revisionIn is 0 for an answer that has none.
func revisionIn(h http.Header) uint64 { return parseRevision(h.Get(api.HeaderRevision)) }

// modRevisionIn is 0 for an answer without an ETag.
func modRevisionIn(h http.Header) uint64 {
	revision, _ := api.ParseETag(h.Get("ETag"))
	return revision
}

func parseRevision(text string) uint64 {
	revision, _ := strconv.ParseUint(text, 10, 64)
	return revision
}

func unmarshal(body []byte, into any) error {
	if err := json.Unmarshal(body, into); err != nil {
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return nil
}

// codeBusy is what an overloaded node answers.
const codeBusy = "busy"

// holdOff is how long r waits after a failure because nodes asked for that. The leader
// serves all writes; reads can go elsewhere as long as there is a node that does not rest.
func (c *Client) holdOff(r *call, failure error) time.Duration {
	var refused *Error
	if !errors.As(failure, &refused) || refused.RetryAfter == 0 {
		return 0
	}
	// It is about who asks, and no other node would be right either.
	if refused.Status == http.StatusTooManyRequests {
		return refused.RetryAfter
	}
	if r.reads() && c.hasRested() {
		return 0
	}
	// Other reasons end at any moment, such as an election, and asking costs nothing then.
	if refused.Code != codeBusy && refused.Code != "" {
		return 0
	}
	return refused.RetryAfter + rand.N(refused.RetryAfter) // or all would come back at once
}

// hasRested says whether there is a node that is not passed over.
func (c *Client) hasRested() bool {
	for _, e := range c.endpoints {
		if !e.silent.Load() && c.clock() >= e.rests.Load() {
			return true
		}
	}
	return false
}

// retryAfter reads how long not to ask again: 0 if that is not said in either form of
// RFC 9110, 10.2.3.
func retryAfter(h http.Header) time.Duration {
	text := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(text, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(h.Get("Date")) // that of the same clock
	if err != nil {
		return 0
	}
	return max(0, at.Sub(now))
}
