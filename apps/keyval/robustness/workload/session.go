package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/core/tick"
)

// session is one client. It makes one call at a time.
type session struct {
	w       *Workload
	name    string
	client  *client.Client
	rand    *rand.Rand
	count   int // number of values written
	cleaned int // epochs whose keys it has deleted

	// For requests that bypass client.
	endpoint  string
	transport http.RoundTripper

	known map[string]found // the last observed state of each key
}

type found struct {
	item        check.Item
	modRevision uint64
}

func (w *Workload) session(name string, endpoints []string) (*session, error) {
	o := client.Options{Timeout: w.opts.Timeout, Token: w.opts.Token}
	if w.opts.Transport != nil {
		o.Transport = w.opts.Transport(name)
	}
	c, err := client.New(endpoints, o)
	if err != nil {
		return nil, err
	}
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // never fails
	return &session{
		w: w, name: name, client: c, endpoint: endpoints[0], transport: cmp.Or(o.Transport, http.DefaultTransport),
		rand: rand.New(rand.NewPCG(w.opts.Seed, h.Sum64())), known: make(map[string]found),
	}, nil
}

// pause waits between two calls and reports whether the session should continue.
func (s *session) pause(ctx context.Context) bool {
	return tick.Sleep(ctx, time.Duration(s.rand.ExpFloat64()*float64(s.w.opts.Pause)))
}

// value returns a unique value. One in eight is too long for the cluster to remember in
// full in a response.
func (s *session) value() string {
	s.count++
	long := ""
	if s.count%8 == 0 {
		long = strings.Repeat(".", 150)
	}
	return fmt.Sprintf("%s.%d%s", s.name, s.count, long)
}

// begin returns a call that starts now.
func (s *session) begin() check.Op { return check.Op{Client: s.name, Call: s.w.now()} }

// end records the outcome of o.
func (s *session) end(o check.Op, err error) {
	o.Return, o.Outcome = s.w.now(), outcomeOf(err)
	var apiErr *client.Error
	if errors.As(err, &apiErr) && o.Outcome == check.Done {
		o.Revision = apiErr.Revision
	}
	if o.Outcome == check.Done || len(o.Writes) > 0 {
		s.w.History.AddOp(o)
	}
}

// outcomeOf classifies an error. A call counts as refused only if the cluster reports that
// it was not applied.
func outcomeOf(err error) check.Outcome {
	var apiErr *client.Error
	switch {
	case err == nil:
		return check.Done
	case errors.Is(err, client.ErrUnknownOutcome):
		return check.Unknown
	case errors.Is(err, client.ErrNotFound), errors.Is(err, client.ErrConflict):
		return check.Done
	case errors.Is(err, client.ErrUnavailable):
		return check.Refused
	case errors.As(err, &apiErr) && apiErr.Code != "" && apiErr.Outcome == "":
		return check.Refused
	}
	return check.Unknown
}
