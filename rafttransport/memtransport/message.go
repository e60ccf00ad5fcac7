package memtransport

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Message is a request or a response in transit.
type Message struct {
	// Call is the request's sequence number on the network. Its response and any
	// duplicate have the same number.
	Call uint64

	// From and To are the names of the nodes.
	From, To string

	// Request points to a hashicorp/raft request, in responses too. It is nil when a
	// pipeline connects, and in a probe.
	Request any

	// Answer is true for a response.
	Answer bool

	// Response points to Raft's response, or is nil if Raft gave none. Like Request, it
	// must not be modified.
	Response any
}

// Kind returns the type of the request: Heartbeat, AppendEntries, RequestVote,
// RequestPreVote, InstallSnapshot, TimeoutNow or Connect.
func (m Message) Kind() string {
	switch {
	case m.Request == nil:
		return "Connect"
	case isHeartbeat(m.Request):
		return "Heartbeat"
	}
	return strings.TrimSuffix(reflect.TypeOf(m.Request).Elem().Name(), "Request")
}

// Fate is what happens to a message.
type Fate string

// What can happen to a message. Sent, Held and Copied are each followed by another event.
const (
	Sent    Fate = "sent"    // it arrives after the event's Delay
	Held    Fate = "held"    // likewise, and others may overtake it
	Copied  Fate = "copied"  // a second copy of a request was sent
	Dropped Fate = "dropped" // lost, by the Link's Drop
	Cut     Fate = "cut"     // lost, since the link is cut
	Arrived Fate = "arrived" // the other end has it
	Refused Fate = "refused" // nothing is listening, or the wrong node is
)

// Event is something that happens to a message.
type Event struct {
	Message
	At    time.Time
	Fate  Fate
	Delay time.Duration
}

// String formats e as a trace line.
func (e Event) String() string {
	arrow := "->"
	if e.Answer {
		arrow = "=>"
	}
	s := fmt.Sprintf("%s #%d %s %s %s %s %s", e.At.Format("15:04:05.000000"), e.Call, e.From, arrow, e.To, e.Kind(), e.Fate)
	if e.Delay > 0 {
		s += " " + e.Delay.String()
	}
	return s
}

// isHeartbeat uses the same test as hashicorp/raft's network transport (handleCommand in
// net_transport.go).
func isHeartbeat(request any) bool {
	a, ok := request.(*raft.AppendEntriesRequest)
	if !ok {
		return false
	}
	leader := a.Addr
	if len(leader) == 0 {
		leader = a.Leader //nolint:staticcheck // deprecated, and still sent
	}
	return a.Term != 0 && leader != nil && a.PrevLogEntry == 0 && a.PrevLogTerm == 0 &&
		len(a.Entries) == 0 && a.LeaderCommitIndex == 0
}

// deepCopy returns a copy of a request or response that shares no memory with it. It uses
// reflection, so it also covers fields that a later hashicorp/raft adds.
func deepCopy(message any) any {
	if message == nil {
		return nil
	}
	v := reflect.New(reflect.TypeOf(message)).Elem()
	v.Set(reflect.ValueOf(message))
	detach(v)
	return v.Interface()
}

// detach replaces everything that v refers to with a copy.
func detach(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return
		}
		c := reflect.New(v.Type().Elem())
		c.Elem().Set(v.Elem())
		detach(c.Elem())
		v.Set(c)
	case reflect.Slice:
		if v.IsNil() {
			return
		}
		c := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(c, v)
		v.Set(c)
		if v.Type().Elem().Kind() != reflect.Uint8 {
			for i := range v.Len() {
				detach(v.Index(i))
			}
		}
	case reflect.Struct:
		if t, ok := v.Addr().Interface().(*time.Time); ok {
			*t = t.Round(0) // a real network drops the monotonic clock reading
			return
		}
		for _, field := range v.Fields() {
			detach(field)
		}
	case reflect.Map, reflect.Interface, reflect.Func, reflect.Chan, reflect.UnsafePointer:
		panic(fmt.Sprintf("memtransport: cannot copy a %s", v.Type()))
	}
}

// request is a request in transit. It holds everything needed to deliver and answer it,
// even if its sender is gone.
type request struct {
	Message
	sender *endpoint
	wanted string // id of the node that it is for; may be empty
	target string // address
	body   *body  // snapshot data; nil for other requests
	shared bool   // it arrives twice

	reply *reply
}

type answer struct {
	response  any
	err       error
	ofRaft    bool // Raft responded; otherwise err is a network error
	untrusted bool // err is an id or cluster mismatch
}

// reply holds the first response to a request.
type reply struct {
	once   sync.Once
	answer answer
	there  chan struct{}
}

func (r *reply) set(a answer) {
	r.once.Do(func() {
		r.answer = a
		close(r.there)
	})
}

// request makes a request that holds a copy of args.
func (e *endpoint) request(id raft.ServerID, target raft.ServerAddress, args any) *request {
	to := string(id)
	if to == "" {
		to = string(target)
		if peer := e.network.at(to); peer != nil {
			to = peer.name
		}
	}
	return &request{
		Call: e.network.nextCall(), From: e.name, To: to, Request: deepCopy(args),
		sender: e, wanted: string(id), target: string(target),
		reply: &reply{there: make(chan struct{})},
	}
}

func (r *request) link() pair { return pair{r.From, r.To} }

var errNoRoute = errors.New("no route to host")

// send applies the link's faults to r and sends it. With a fifo, r arrives after earlier
// requests in that fifo, unless it is held back. If r has a body, the caller must send
// any duplicate, because the body is not complete yet.
func (r *request) send(in *fifo) passage {
	n := r.sender.network
	l, w := n.between(r.link())
	p := w.draw(l, r.Message, sizeOf(r.Request))
	r.shared = p.copied
	cut := n.cut(r.link())
	switch {
	case cut != whole:
		p.lost = true
		n.trace(r.Message, Cut, 0)
		if cut == refused {
			time.AfterFunc(MinLatency, func() { r.reply.set(answer{err: errNoRoute}) })
		}
	case p.lost:
		n.trace(r.Message, Dropped, 0)
	case p.held:
		n.trace(r.Message, Held, p.delay)
		time.AfterFunc(p.delay, r.arrive)
	default:
		n.trace(r.Message, Sent, p.delay)
		if in != nil {
			in.add(r, p.delay)
		} else {
			time.AfterFunc(p.delay, r.arrive)
		}
	}
	if p.copied && !p.lost && r.body == nil {
		r.sendCopy(nil, p.delay+p.after)
	}
	return p
}

// sendCopy delivers a duplicate of r. Whichever response arrives first is used.
func (r *request) sendCopy(b *body, delay time.Duration) {
	c := *r
	c.body = b
	r.sender.network.trace(c.Message, Copied, delay)
	time.AfterFunc(delay, c.arrive)
}

// arrive delivers r to the node now at its address, and sends back the response.
func (r *request) arrive() {
	n := r.sender.network
	if n.isCut(r.link()) {
		n.trace(r.Message, Cut, 0)
		return
	}
	peer := n.at(r.target)
	if peer == nil || !peer.begin() {
		n.trace(r.Message, Refused, 0)
		r.answer(answer{err: errors.New("connection refused: no listener at that address")})
		return
	}
	defer peer.work.Done()
	if err := peer.admit(r); err != nil {
		n.trace(r.Message, Refused, 0)
		r.answer(answer{err: err, untrusted: true})
		return
	}
	n.trace(r.Message, Arrived, 0)
	r.answer(peer.handle(r))
}

// answer sends a back to the caller, which may no longer be waiting.
func (r *request) answer(a answer) {
	n := r.sender.network
	back := Message{Call: r.Call, From: r.To, To: r.From, Request: r.Request, Answer: true, Response: a.response}
	link := pair{back.From, back.To}
	l, w := n.between(link)
	p := w.draw(l, back, sizeOf(nil))
	switch {
	case n.isCut(link):
		n.trace(back, Cut, 0)
		return
	case p.lost:
		n.trace(back, Dropped, 0)
		return
	case p.held:
		n.trace(back, Held, p.delay)
	default:
		n.trace(back, Sent, p.delay)
	}
	time.AfterFunc(p.delay, func() {
		if n.isCut(link) {
			n.trace(back, Cut, 0)
			return
		}
		n.trace(back, Arrived, 0)
		r.reply.set(a)
	})
}

// within bounds how long r may wait for its answer.
func (r *request) within(parent context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(parent, limit, fmt.Errorf("%s: no answer within %v", r.target, r.sender.timeout))
}

// wait returns the response, or an error once ctx is done.
func (r *request) wait(ctx context.Context) answer {
	select {
	case <-r.reply.there:
	case <-ctx.Done():
		select {
		case <-r.reply.there: // the response came first
		default:
			return answer{err: context.Cause(ctx)}
		}
	}
	a := r.reply.answer
	if a.untrusted {
		r.sender.warnOnce("cannot talk to a peer", r.target, a.err)
		a.err = fmt.Errorf("%s %w", r.target, a.err)
	}
	return a
}

// sizeOf estimates the size of a request on the wire.
func sizeOf(request any) int {
	const rest = 100
	size := rest
	if a, ok := request.(*raft.AppendEntriesRequest); ok {
		for _, l := range a.Entries {
			size += rest + len(l.Data) + len(l.Extensions)
		}
	}
	return size
}
