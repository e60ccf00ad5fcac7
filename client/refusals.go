package client

import (
	"errors"
	"fmt"
	"slices"
)

// refusals holds the error response of each node that is still up, oldest first. During an outage,
// the last attempt of a call usually goes to a dead node, but only a live one knows the cause.
type refusals []nodeRefusal

type nodeRefusal struct {
	url string
	err error
}

// isRefusal reports whether err is a node's own response, and not a proxy's or a network error.
func isRefusal(err error) bool {
	refused, ok := errors.AsType[*Error](err)
	return ok && refused.Code != ""
}

// record notes the failure of an attempt at e. A timeout does not show that the node is down: the
// call's deadline may have cut the attempt short.
func (r *refusals) record(e *endpoint, err error) {
	if timedOut(err) {
		return
	}
	*r = slices.DeleteFunc(*r, func(old nodeRefusal) bool { return old.url == e.url })
	if isRefusal(err) {
		*r = append(*r, nodeRefusal{e.url, err})
	}
}

// explain returns the error of the last attempt, preceded by a live node's reason if it has none.
func (r *refusals) explain(last error) error {
	if len(*r) == 0 || isRefusal(last) {
		return last
	}
	return fmt.Errorf("%w; also %w", (*r)[len(*r)-1].err, last)
}
