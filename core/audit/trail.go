package audit

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/ratelimit"
)

// Kind is the type of an event.
type Kind string

// The kinds of events.
const (
	// LoginFailed means that a client presented a wrong password or token.
	LoginFailed Kind = "login_failed"
	// Refused means that a request was denied or rate limited.
	Refused Kind = "refused"
	// Changed means that users, roles, tokens, members or settings were changed, or may have been.
	Changed Kind = "changed"
	// NotChanged means that such a change failed for a reason other than missing rights.
	NotChanged Kind = "not_changed"
	// leftOut summarizes the events of one cause that the rate limit suppressed.
	leftOut Kind = "left_out"
)

// Event is one line of the log. Its strings may be untrusted, and must not contain secrets.
type Event struct {
	Kind    Kind
	User    string     // empty if unknown
	Node    string     // set if a node acted for itself, not for a user
	From    string     // address and port
	Request string     // method and path
	Status  int        // HTTP status of the response
	Code    string     // problem code; empty if there was none
	Details slog.Value // details from the request body; the zero value is omitted
}

// Rate limits in events per second for one cause (a problem code), per client and in total. Changed
// events are always written.
const (
	perClient = 5
	perCause  = 50
)

// summaryAfter is the delay between the first suppressed event and the summary that counts them.
const summaryAfter = 10 * time.Second

// Trail writes events. A nil Trail discards them.
type Trail struct {
	log *slog.Logger

	mu     sync.Mutex
	causes map[string]*cause
	closed bool
}

type cause struct {
	clients, all ratelimit.Limiter
	leftOut      uint64
	summary      *time.Timer
}

// New returns a trail that writes to log. Each event is one record, whose message is its kind.
func New(log *slog.Logger) *Trail { return &Trail{log: log, causes: map[string]*cause{}} }

// NewJSON returns the handler for a [File] of events. It writes one JSON object per line, whose
// first keys are time and event.
func NewJSON(to io.Writer) slog.Handler {
	return slog.NewJSONHandler(to, &slog.HandlerOptions{ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		switch {
		case len(groups) > 0:
		case a.Key == slog.LevelKey:
			return slog.Attr{}
		case a.Key == slog.MessageKey:
			a.Key = "event"
		case a.Key == slog.TimeKey:
			a.Value = slog.TimeValue(a.Value.Time().UTC()) //nolint:forbidigo // people read it
		}
		return a
	}})
}

// Write writes an event, unless there were too many like it.
func (t *Trail) Write(e Event) {
	if t == nil || e.Kind != Changed && !t.admit(e) {
		return
	}
	level, attrs := slog.LevelWarn, make([]slog.Attr, 0, 7)
	if e.Kind == Changed || e.Kind == NotChanged {
		level = slog.LevelInfo
	}
	for _, a := range []struct{ name, value string }{
		{"user", e.User}, {"by_node", e.Node}, {"from", e.From}, {"request", e.Request},
	} {
		if a.value != "" {
			attrs = append(attrs, slog.String(a.name, a.value))
		}
	}
	if e.Status != 0 {
		attrs = append(attrs, slog.Int("status", e.Status))
	}
	if e.Code != "" {
		attrs = append(attrs, slog.String("code", e.Code))
	}
	if !e.Details.Equal(slog.Value{}) {
		attrs = append(attrs, slog.Attr{Key: "details", Value: e.Details})
	}
	t.log.LogAttrs(context.Background(), level, string(e.Kind), attrs...)
}

// admit counts an event, and reports whether the rate limits allow writing it.
func (t *Trail) admit(e Event) bool {
	code := cmp.Or(e.Code, string(e.Kind))
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.causes[code]
	if c == nil {
		c = &cause{}
		t.causes[code] = c
	}
	from, _ := netip.ParseAddrPort(e.From) // events without an address share one limit
	if _, err := c.clients.Begin(ratelimit.At(from.Addr()), ratelimit.Request, ratelimit.Limits{PerSecond: perClient}); err == nil {
		if _, err := c.all.Begin(ratelimit.Client{}, ratelimit.Request, ratelimit.Limits{PerSecond: perCause}); err == nil {
			return true
		}
	}
	c.leftOut++
	if c.summary == nil && !t.closed {
		c.summary = time.AfterFunc(summaryAfter, func() { t.summarize(code) })
	}
	return false
}

func (t *Trail) summarize(code string) {
	t.mu.Lock()
	c := t.causes[code]
	count := c.leftOut
	c.leftOut, c.summary = 0, nil
	t.mu.Unlock()
	if count > 0 {
		t.log.Warn(string(leftOut), "code", code, "count", count)
	}
}

// Close writes the pending summaries. Events may still be written afterwards.
func (t *Trail) Close() {
	if t == nil {
		return
	}
	t.mu.Lock()
	t.closed = true
	var waiting []string
	for code, c := range t.causes {
		if c.summary != nil && c.summary.Stop() {
			waiting = append(waiting, code)
		}
	}
	t.mu.Unlock()
	for _, code := range waiting {
		t.summarize(code)
	}
}
