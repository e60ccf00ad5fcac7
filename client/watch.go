package client

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// WatchOption says where a watch begins.
type WatchOption func(query url.Values)

// The position after which a watch goes on, as a query parameter.
const paramSince = "since"

// AfterRevision begins with the first change after a revision, such as that of a
// listing.
func AfterRevision(revision uint64) WatchOption {
	return func(q url.Values) { q.Set(paramSince, strconv.FormatUint(revision, 10)) }
}

// AfterEvent begins with the first change after an event, by the event's ID.
func AfterEvent(id string) WatchOption {
	return func(q url.Values) { q.Set(paramSince, id) }
}

// Watch tells what changes in a range, in order, without a gap and nothing twice,
// until ctx ends. It begins with what is new to a node once the loop has begun,
// or where an option says. It goes on by itself, at another node if need be, for
// as long as none can be reached, unless [Options.WatchTimeout] bounds that.
//
// An error is the last that comes: that of ctx, [ErrUnavailable], or [ErrCompacted]
// when the cluster no longer has all changes since the last event. Read the keys anew
// then, and watch after the revision of that listing. If the error is [ErrReplaced]
// too, the cluster is another one or was restored, and some of what was told may never
// have happened there.
func (c *Client) Watch(ctx context.Context, r Range, options ...WatchOption) iter.Seq2[api.Event, error] {
	return func(yield func(api.Event, error) bool) {
		if err := r.check(); err != nil {
			yield(api.Event{}, err)
			return
		}
		w := &watch{client: c, of: c.known.Load(), query: r.query(), yield: yield}
		for _, o := range options {
			o(w.query)
		}
		if err := w.run(ctx); !w.left {
			yield(api.Event{}, err)
		}
	}
}

type interruptionKey struct{}

// OnInterruption returns a context with which [Client.Watch] tells when it has lost all nodes, and
// why, and when one serves it again, with nil. Without it, a watch is silent then, as it is while
// nothing changes. It waits for told.
func OnInterruption(ctx context.Context, told func(why error)) context.Context {
	return context.WithValue(ctx, interruptionKey{}, told)
}

// watch is one loop over events, through however many streams.
type watch struct {
	client   *Client
	of       *known
	query    url.Values // has the position that was reached
	yield    func(api.Event, error) bool
	left     bool        // the loop was left
	served   bool        // by the node that it follows
	failures int         // since something last came
	giveUp   *time.Timer // runs while no node serves it

	interrupted func(why error) // see OnInterruption; nil for nobody
	lost        bool            // all nodes, as was told
}

// run follows one node after the other until the loop is left, or it cannot go on.
func (w *watch) run(ctx context.Context) error {
	c := w.client
	trying, cancel := context.WithCancel(ctx)
	defer cancel()
	w.giveUp = time.AfterFunc(c.patience, cancel)
	defer w.giveUp.Stop()
	w.interrupted, _ = ctx.Value(interruptionKey{}).(func(error))
	for trying.Err() == nil {
		e, r := c.next(), w.request()
		began := time.Now()
		err := w.follow(trying, e, r)
		if w.left {
			return nil
		}
		err = c.judge(trying, r, err)
		switch {
		case errors.Is(err, ErrReplaced) && !w.query.Has(paramSince): // it has told nothing yet
			w.of = c.known.Load()
			continue
		case fateOf(err) == final:
			return err
		case trying.Err() != nil:
		case w.served: // it may be there all the same
			c.failedAt(e, errStreamEnded, 0)
		default:
			c.failedAt(e, err, time.Since(began))
		}
		if w.failures >= len(c.endpoints) && trying.Err() == nil { // each has had its turn
			w.tellLost(err)
		}
		hold := time.Duration(0)
		if errors.Is(err, ErrTooManyRequests) {
			hold = c.holdOff(r, err)
		}
		sleep(trying, max(hold, backoff(w.failures)))
		w.failures++
	}
	if ctx.Err() == nil {
		return fmt.Errorf("%w: the watch could not go on for %v", ErrUnavailable, c.patience)
	}
	return ctx.Err()
}

var errStreamEnded = errors.New("keyval: the stream of events ended")

// longestSilence is how long a stream may say nothing: a node tells every 15
// seconds that nothing has changed.
const longestSilence = 45 * time.Second

// follow passes on what one node tells, until that ends or the loop is left.
func (w *watch) follow(ctx context.Context, e *endpoint, r *call) error {
	w.served = false
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(longestSilence, cancel)
	defer silence.Stop()
	resp, err := w.client.open(ctx, e, r)
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	messages := newMessages(resp.Body)
	defer func() {
		if w.served {
			w.giveUp.Reset(w.client.patience)
		}
	}()
	for {
		silence.Reset(longestSilence)
		m, err := messages.next()
		silence.Stop() // the loop may take its time with an event
		if err != nil {
			return err
		}
		if m.event != api.EventError {
			w.served, w.failures = true, 0
			w.tellLost(nil)
			w.giveUp.Stop()
		}
		if err := w.take(m); err != nil || w.left {
			return err
		}
	}
}

// tellLost says why no node serves the watch, or nil that one does, whenever that changes.
func (w *watch) tellLost(why error) {
	if w.interrupted != nil && w.lost != (why != nil) {
		w.lost = why != nil
		w.interrupted(why)
	}
}

// request asks for what comes after the position that was reached.
func (w *watch) request() *call {
	revision, _, _ := strings.Cut(w.query.Get(paramSince), ".")
	return &call{method: http.MethodGet, path: "/watch?" + w.query.Encode(), of: w.of, atLeast: parseRevision(revision)}
}

// take passes on one message.
func (w *watch) take(m message) error {
	switch m.event {
	case api.EventPut, api.EventDelete:
		var e api.Event
		if err := unmarshal(m.data, &e); err != nil {
			return err
		}
		w.of.saw("", e.ModRevision)
		w.left = !w.yield(e, nil)
	case api.EventError:
		refusal := &Error{}
		if err := unmarshal(m.data, &refusal.Problem); err != nil {
			return err
		}
		return refusal
	}
	if m.id != "" {
		w.query.Set(paramSince, m.id)
	}
	return nil
}

// message is one of a stream of Server-Sent Events.
type message struct {
	id, event string
	data      []byte
}

// messages reads a stream, as the HTML standard defines it
// (https://html.spec.whatwg.org/multipage/server-sent-events.html), of which
// keyval uses neither retry nor data of several lines.
type messages struct{ lines *bufio.Scanner }

func newMessages(r io.Reader) messages {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxAnswer)
	return messages{lines}
}

// next returns the next whole message. One that the stream breaks off in is lost.
func (s messages) next() (m message, err error) {
	for s.lines.Scan() {
		line := s.lines.Bytes()
		if len(line) == 0 {
			if m.event != "" {
				return m, nil
			}
			continue
		}
		field, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimPrefix(value, []byte(" "))
		switch string(field) {
		case "id":
			m.id = string(value)
		case "event":
			m.event = string(value)
		case "data":
			m.data = bytes.Clone(value)
		}
	}
	if err := s.lines.Err(); err != nil {
		return message{}, err
	}
	return message{}, io.ErrUnexpectedEOF
}
