package workload

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/client/api"
)

// putPlain writes to one node as curl would: once, and without an idempotency key. With such a key, the
// cluster would hide that the node has sent a write twice.
func (s *session) putPlain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.w.opts.Timeout)
	defer cancel()
	item := check.Item{Key: epochPrefix(s.epoch()) + s.name, Value: s.value()}
	url := s.endpoint + "/key/" + item.Key
	if !strings.Contains(url, "://") {
		url = "http://" + url
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, url, strings.NewReader(item.Value))
	if err != nil {
		return // client.New has checked the endpoint
	}
	if token := s.w.opts.Token; token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	o := s.begin()
	o.Writes = []check.Item{item}
	o.Outcome, o.Revision = plainOutcome(s.transport.RoundTrip(r)) //nolint:bodyclose // plainOutcome does
	o.Return = s.w.now()
	s.w.History.AddOp(o)
}

func plainOutcome(resp *http.Response, err error) (_ check.Outcome, revision uint64) {
	if e, is := errors.AsType[*net.OpError](err); is && e.Op == "dial" {
		return check.Refused, 0
	}
	if err != nil {
		return check.Unknown, 0
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	var written api.WriteResponse
	var problem api.Problem
	switch body := json.NewDecoder(resp.Body); {
	case resp.StatusCode == http.StatusOK && body.Decode(&written) == nil:
		return check.Done, written.Revision
	case body.Decode(&problem) == nil && problem.Code != "" && problem.Outcome == "":
		return check.Refused, 0
	}
	return check.Unknown, 0
}
