package client

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/client/internal/onecluster"
	"github.com/forkbikash/keyval/client/internal/pooled"
)

// WatchOption sets where a watch starts.
type WatchOption func(query url.Values)

// paramSince is the query parameter for the position after which a watch starts.
const paramSince = "since"

// AfterRevision starts a watch at the first change after a revision, such as that of a
// listing.
func AfterRevision(revision uint64) WatchOption {
	return func(q url.Values) { q.Set(paramSince, strconv.FormatUint(revision, 10)) }
}

// AfterEvent starts a watch at the first change after the event with the given ID.
func AfterEvent(id string) WatchOption {
	return func(q url.Values) { q.Set(paramSince, id) }
}

// Watch yields the changes in r in order, without gaps or duplicates, until ctx ends. Without
// an option, those are the changes after Watch has returned: it makes one linearizable read, within
// [Options.Timeout], and the sequence yields any error of that. The watch connects when it is
// iterated. It reconnects automatically, to another node if necessary, and keeps trying while no
// node is reachable, up to [Options.WatchTimeout]. Many watches share a connection, and one whose
// loop is slow delays neither the others nor any call.
//
// An error ends the sequence. It is the context's error, [ErrUnavailable], or [ErrCompacted]
// if the cluster no longer has all changes since the last event. In that case, list the keys
// again and watch from the revision of that listing. If the error also matches [ErrReplaced],
// the cluster was replaced or restored, and some of the events delivered may never have
// happened in it.
func (c *Client) Watch(ctx context.Context, r Range, options ...WatchOption) iter.Seq2[api.Event, error] {
	query, err := r.query(), r.check()
	for _, o := range options {
		o(query)
	}
	var state *clusterState // in which the revision was read; nil if the caller gave it
	if err == nil && !query.Has(paramSince) {
		var now api.Keys
		read := c.countCall(r, Linearizable())
		err = c.doJSON(ctx, read, &now)
		state = read.state
		AfterRevision(now.Revision)(query)
	}
	return func(yield func(api.Event, error) bool) {
		if err != nil {
			yield(api.Event{}, err)
			return
		}
		w := &watch{client: c, state: cmp.Or(state, c.state.Load()), query: maps.Clone(query), yield: yield}
		if err := w.run(ctx); !w.stopped {
			yield(api.Event{}, err)
		}
	}
}

type interruptionKey struct{}

// OnInterruption returns a context that makes [Client.Watch] call notify with the reason when
// it has lost all nodes, and with nil when a node serves it again. Without it, an interrupted
// watch looks the same as an idle one. If a certificate is rejected later in an interruption,
// notify gets that reason too, because waiting rarely helps. The watch blocks until notify returns.
func OnInterruption(ctx context.Context, notify func(why error)) context.Context {
	return context.WithValue(ctx, interruptionKey{}, notify)
}

// watch is one iteration over events, across any number of connections.
type watch struct {
	client   *Client
	state    *clusterState
	query    url.Values // gets the position reached when a stream ends
	position []byte     // the last id of any stream
	yield    func(api.Event, error) bool
	event    api.Event   // the latest, here to save an allocation for each
	stopped  bool        // the caller left the loop
	served   bool        // the current node has sent a message
	failures int         // since the last message
	refusals refusals    // likewise
	giveUp   *time.Timer // runs while no node serves it

	interrupted func(why error) // see OnInterruption; may be nil
	lost        bool            // the loss of all nodes was reported
	untrusted   bool            // so was a rejected certificate
}

// run follows one node after another until the caller leaves the loop or the watch fails.
func (w *watch) run(ctx context.Context) error {
	if !onecluster.Allows(ctx, w.state) {
		return replacedError{ErrReplaced}
	}
	c := w.client
	trying, cancel := context.WithCancel(ctx)
	defer cancel()
	w.giveUp = time.AfterFunc(c.watchTimeout, cancel)
	defer w.giveUp.Stop()
	w.interrupted, _ = ctx.Value(interruptionKey{}).(func(error))
	var failure error // of the last attempt that was not canceled
	for trying.Err() == nil {
		e, r := c.next(), w.request()
		began := time.Now()
		err := w.follow(trying, e, r)
		if w.stopped {
			return nil
		}
		if trying.Err() == nil {
			e.sharing.failed(err)
		}
		err = c.checkReplaced(trying, r, err)
		switch {
		case kindOf(err) == permanent:
			return err
		case trying.Err() != nil:
		case w.served: // the node may still be up
			c.failedAt(e, errStreamEnded, 0)
		default:
			c.failedAt(e, err, time.Since(began))
		}
		if trying.Err() == nil {
			w.refusals.record(e, err)
			failure = w.refusals.explain(err)
			if w.failures >= len(c.endpoints) { // every endpoint was tried
				w.reportInterruption(failure)
			}
		}
		hold := time.Duration(0)
		if errors.Is(err, ErrTooManyRequests) {
			hold = c.requestedDelay(r, err)
		}
		sleep(trying, max(hold, backoff(w.failures)))
		w.failures++
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case failure == nil:
		return fmt.Errorf("%w: the watch could not reconnect within %v", ErrUnavailable, c.watchTimeout)
	}
	return fmt.Errorf("%w: the watch could not reconnect within %v: %w", ErrUnavailable, c.watchTimeout, failure)
}

var errStreamEnded = errors.New("keyval: the stream of events ended")

// follow delivers the events of one node until its stream ends or the caller leaves the loop.
func (w *watch) follow(ctx context.Context, e *endpoint, r *call) error {
	w.served = false
	if err := w.client.identify(ctx, r.state, longestSilence); err != nil {
		return err
	}
	w.client.join(e, &e.callers, callSilence)
	events, err := w.client.openWatch(ctx, e, r)
	e.callers.leave()
	if err != nil {
		return err
	}
	w.client.join(e, &e.watches, watchSilence)
	defer func() {
		if e.watches.leave(); w.served {
			w.giveUp.Reset(w.client.watchTimeout)
		}
	}()
	err = w.receive(e, events)
	behind, is := errors.AsType[farBehindError](err)
	if !is {
		return err
	}
	if behind.sent > w.request().minRevision { // its own position may be compacted, if its keys were quiet
		AfterRevision(behind.sent)(w.query)
		w.position = nil
	}
	e.sharing.addLone(1)
	if events, err = w.client.openLone(ctx, e, w.request()); err != nil {
		return err
	}
	return w.receive(e, events)
}

// receive delivers the events of one source, and closes it.
func (w *watch) receive(e *endpoint, events eventSource) error {
	defer events.Close()
	messages := messages{from: events}
	defer func() {
		if len(w.position) > 0 {
			w.query.Set(paramSince, string(w.position))
		}
	}()
	for {
		m, err := messages.next()
		if err != nil {
			return err
		}
		e.answers.Add(1)
		if m.event != api.EventError && !w.served {
			w.served, w.failures, w.refusals = true, 0, nil
			w.reportInterruption(nil)
			w.giveUp.Stop()
		}
		if err := w.handle(m); err != nil || w.stopped {
			return err
		}
	}
}

// reportInterruption reports a change between interrupted (why is not nil) and served, and the first
// rejected certificate of an interruption.
func (w *watch) reportInterruption(why error) {
	untrusted := isUntrusted(why) || errors.Is(why, pinned.ErrOtherAuthority)
	if w.interrupted != nil && (w.lost != (why != nil) || untrusted && !w.untrusted) {
		w.lost, w.untrusted = why != nil, untrusted
		w.interrupted(why)
	}
}

// request returns the call that resumes the watch at the position reached.
func (w *watch) request() *call {
	revision, _, _ := strings.Cut(w.query.Get(paramSince), ".")
	return &call{method: http.MethodGet, path: "/watch?" + w.query.Encode(), state: w.state, minRevision: parseRevision(revision)}
}

// handle processes one message.
func (w *watch) handle(m *message) error {
	switch m.event {
	case api.EventPut, api.EventDelete:
		if err := unmarshal(m.data, &w.event); err != nil {
			return err
		}
		w.state.observe("", w.event.ModRevision)
		w.stopped = !w.yield(w.event, nil)
		w.event.Value = nil // it may be large, and the next event far off
	case api.EventError:
		refusal := &Error{}
		if err := unmarshal(m.data, &refusal.Problem); err != nil {
			return err
		}
		return refusal
	}
	if len(m.id) > 0 {
		w.position = append(w.position[:0], m.id...)
	}
	return nil
}

// message is one Server-Sent Event.
type message struct {
	event    string
	id, data []byte
}

// messages reads an event stream as the HTML standard defines it
// (https://html.spec.whatwg.org/multipage/server-sent-events.html), except for retry and
// multi-line data, which keyval does not use. It copies only the messages that span pieces.
type messages struct {
	from   eventSource
	unread []byte        // of the current piece
	joined pooled.Buffer // the last line that spanned pieces
	likely int           // the length of the next such line
	last   message
}

// next returns the next complete message. A truncated message is dropped. The result is valid until
// the next call.
func (ms *messages) next() (*message, error) {
	m, named := &ms.last, false
	m.id, m.data = nil, nil
	for {
		line, err := ms.line()
		if err != nil {
			return nil, err
		}
		if len(line) == 0 && named {
			return m, nil
		}
		field, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimPrefix(value, []byte(" "))
		switch string(field) {
		case "id":
			m.id = value
		case "event":
			if named = len(value) > 0; m.event != string(value) {
				m.event = string(value)
			}
		case "data":
			m.data = value
		}
	}
}

// line returns the next line, without its end.
func (ms *messages) line() ([]byte, error) {
	line, rest, whole := bytes.Cut(ms.unread, []byte("\n"))
	if ms.unread = rest; whole {
		return bytes.TrimSuffix(line, []byte("\r")), nil
	}
	// The fields so far refer to the current piece or to joined, and both will be overwritten.
	ms.last.id, ms.last.data = bytes.Clone(ms.last.id), bytes.Clone(ms.last.data)
	ms.joined.Release()
	for !whole {
		if len(line) > 0 { // an idle watch holds no memory
			ms.joined.Grow(ms.likely - len(ms.joined.Bytes()))
		}
		if ms.joined.Append(line); len(ms.joined.Bytes()) > maxResponse {
			return nil, bufio.ErrTooLong
		}
		piece, err := ms.from.Next()
		if errors.Is(err, io.EOF) {
			return nil, io.ErrUnexpectedEOF
		} else if err != nil {
			return nil, err
		}
		line, ms.unread, whole = bytes.Cut(piece, []byte("\n"))
	}
	if len(ms.joined.Bytes()) > 0 {
		ms.joined.Append(line)
		line = ms.joined.Bytes()
		ms.likely = len(line)
	}
	return bytes.TrimSuffix(line, []byte("\r")), nil
}
