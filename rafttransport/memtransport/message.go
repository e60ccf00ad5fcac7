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

// Message is a request or an answer on its way.
type Message struct {
	// Call numbers the requests of a network. An answer and a second copy have the
	// number of their request.
	Call uint64

	// From and To are the names of the nodes.
	From, To string

	// Request is a pointer to one of hashicorp/raft's requests, in an answer too.
	// It is nil where a pipeline connects.
	Request any

	// Answer is true on the way back.
	Answer bool

	// Response is a pointer to Raft's answer, on the way back. It is nil where Raft gave
	// none. Like the request it must not be changed.
	Response any
}

// Kind names what the request is: Heartbeat, AppendEntries, RequestVote,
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

// What can happen to a message. After Sent, Held and Copied one more follows.
const (
	Sent    Fate = "sent"    // it arrives after the event's Delay
	Held    Fate = "held"    // likewise, and others may pass it
	Copied  Fate = "copied"  // a second copy of a request was sent
	Dropped Fate = "dropped" // lost, by the Link's Drop
	Cut     Fate = "cut"     // lost, since the link is cut
	Arrived Fate = "arrived" // the other end has it
	Refused Fate = "refused" // nobody is there, or not the node that is meant
)

// Event is something that happens to a message.
type Event struct {
	Message
	At    time.Time
	Fate  Fate
	Delay time.Duration
}

// String is a line for a trace.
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

// isHeartbeat is the test of hashicorp/raft's network transport (handleCommand in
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

// deepCopy returns a copy of a request or an answer that shares no memory with it.
// It finds the fields by itself, also those that a later hashicorp/raft adds.
func deepCopy(message any) any {
	if message == nil {
		return nil
	}
	v := reflect.New(reflect.TypeOf(message)).Elem()
	v.Set(reflect.ValueOf(message))
	detach(v)
	return v.Interface()
}

// detach puts copies in the place of all that v refers to.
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
			*t = t.Round(0) // no wire carries the reading of the monotonic clock
			return
		}
		for i := range v.NumField() {
			detach(v.Field(i))
		}
	case reflect.Map, reflect.Interface, reflect.Func, reflect.Chan, reflect.UnsafePointer:
		panic(fmt.Sprintf("memtransport: cannot copy a %s", v.Type()))
	}
}

// request is a request on its way, with all that it needs to arrive and be
// answered, whatever becomes of its sender.
type request struct {
	Message
	sender *endpoint
	wanted string // id of the node that it is for; may be empty
	target string // address
	body   *body  // of a snapshot, else nil
	shared bool   // it arrives twice

	reply *reply
}

type answer struct {
	response  any
	err       error
	ofRaft    bool // else err is of the network
	untrusted bool // err says that the two do not belong together
}

// reply is the first answer to a request, once it is there.
type reply struct {
	once   sync.Once
	answer answer
	there  chan struct{}
}

func (p *reply) set(a answer) {
	p.once.Do(func() {
		p.answer = a
		close(p.there)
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
		Message: Message{Call: e.network.nextCall(), From: e.name, To: to, Request: deepCopy(args)},
		sender:  e, wanted: string(id), target: string(target),
		reply: &reply{there: make(chan struct{})},
	}
}

func (r *request) link() pair { return pair{r.From, r.To} }

var errNoRoute = errors.New("no route to host")

// send lets the network decide over r. With a fifo it arrives after all that went
// there before, unless it is held back. A second copy is left to the caller when
// there is a body, which is not whole yet.
func (r *request) send(in *fifo) passage {
	n := r.sender.network
	l, w := n.between(r.link())
	p := w.draw(l, r.Message, sizeOf(r.Request))
	r.shared = p.copied
	cut := n.cut(r.link())
	switch {
	case cut != whole:
		p.lost = true
		n.tell(r.Message, Cut, 0)
		if cut == refused {
			time.AfterFunc(MinLatency, func() { r.reply.set(answer{err: errNoRoute}) })
		}
	case p.lost:
		n.tell(r.Message, Dropped, 0)
	case p.held:
		n.tell(r.Message, Held, p.delay)
		time.AfterFunc(p.delay, r.arrive)
	default:
		n.tell(r.Message, Sent, p.delay)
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

// sendCopy lets r arrive once more. The answer to it counts if it comes first.
func (r *request) sendCopy(b *body, delay time.Duration) {
	c := *r
	c.body = b
	r.sender.network.tell(c.Message, Copied, delay)
	time.AfterFunc(delay, c.arrive)
}

// arrive hands r to who is at its address now, and sends the answer back.
func (r *request) arrive() {
	n := r.sender.network
	if n.isCut(r.link()) {
		n.tell(r.Message, Cut, 0)
		return
	}
	peer := n.at(r.target)
	if peer == nil || !peer.begin() {
		n.tell(r.Message, Refused, 0)
		r.answer(answer{err: errors.New("connection refused: nobody is there")})
		return
	}
	defer peer.work.Done()
	if err := peer.meet(r); err != nil {
		n.tell(r.Message, Refused, 0)
		r.answer(answer{err: err, untrusted: true})
		return
	}
	n.tell(r.Message, Arrived, 0)
	r.answer(peer.handle(r))
}

// answer sends a back to whoever waits for it, if anyone still does.
func (r *request) answer(a answer) {
	n := r.sender.network
	back := Message{Call: r.Call, From: r.To, To: r.From, Request: r.Request, Answer: true, Response: a.response}
	link := pair{back.From, back.To}
	l, w := n.between(link)
	p := w.draw(l, back, sizeOf(nil))
	switch {
	case n.isCut(link):
		n.tell(back, Cut, 0)
		return
	case p.lost:
		n.tell(back, Dropped, 0)
		return
	case p.held:
		n.tell(back, Held, p.delay)
	default:
		n.tell(back, Sent, p.delay)
	}
	time.AfterFunc(p.delay, func() {
		if n.isCut(link) {
			n.tell(back, Cut, 0)
			return
		}
		n.tell(back, Arrived, 0)
		r.reply.set(a)
	})
}

// within bounds how long r may wait for its answer.
func (r *request) within(parent context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(parent, limit, fmt.Errorf("%s: no answer within %v", r.target, r.sender.timeout))
}

// wait returns the answer, or why there is none when ctx is done.
func (r *request) wait(ctx context.Context) answer {
	select {
	case <-r.reply.there:
	case <-ctx.Done():
		select {
		case <-r.reply.there: // it was first
		default:
			return answer{err: context.Cause(ctx)}
		}
	}
	a := r.reply.answer
	if a.untrusted {
		r.sender.tellOnce("cannot talk to a peer", r.target, a.err)
		a.err = fmt.Errorf("%s %w", r.target, a.err)
	}
	return a
}

// sizeOf is about how many bytes a request has on a wire.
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
