package recording

import (
	"encoding/json"
	"strconv"
	"sync"
	"time"
)

const (
	keyframeEvery = 400  // events
	maxKept       = 8000 // roughly; a few minutes of a slow cluster
)

// Event is a recorded event, encoded for the page.
type Event struct {
	Seq  uint64
	JSON []byte // {"seq", "at", "kind", "data"}; must not be modified
	key  bool
}

// Recorder records events. It is safe for concurrent use.
type Recorder struct {
	began time.Time
	run   string

	mu       sync.Mutex
	picture  Picture
	seq      uint64
	events   []Event // the first is a keyframe
	sinceKey int
	more     chan struct{} // closed with the next event
}

// New begins a recording.
func New() *Recorder {
	now := time.Now()
	return &Recorder{began: now, run: strconv.FormatInt(now.UnixNano(), 36), more: make(chan struct{})}
}

// Run returns an id that distinguishes this recording's events from those of others.
func (r *Recorder) Run() string { return r.run }

// Now returns the milliseconds since the recording started.
func (r *Recorder) Now() float64 { return r.at(time.Now()) }

func (r *Recorder) at(t time.Time) float64 {
	return float64(t.Sub(r.began)/time.Microsecond) / 1000
}

// Add records an event: a [Setup], [Node], [Log], [Message], [Loss], [Request] or
// [SceneState], or a slice of all cuts. The Recorder takes ownership of it.
func (r *Recorder) Add(what any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.Now()
	if m, ok := what.(Message); ok {
		m.At = now
		what = m
	}
	if len(r.events) == 0 || r.sinceKey >= keyframeEvery {
		r.picture.removeArrived(now)
		r.append(now, r.picture, true)
	}
	r.picture.apply(now, what)
	r.append(now, what, false)
	close(r.more)
	r.more = make(chan struct{})
}

// append is called with mu held.
func (r *Recorder) append(now float64, what any, key bool) {
	r.seq++
	r.sinceKey++
	if key {
		r.sinceKey = 0
		r.trim()
	}
	text, err := json.Marshal(map[string]any{"seq": r.seq, "at": now, "kind": kindOf(what), "data": what})
	if err != nil {
		panic(err) // all event types can be marshaled
	}
	r.events = append(r.events, Event{Seq: r.seq, JSON: text, key: key})
}

// trim drops the oldest events, up to a keyframe.
func (r *Recorder) trim() {
	for len(r.events) > maxKept {
		next := 1
		for next < len(r.events) && !r.events[next].key {
			next++
		}
		r.events = append([]Event(nil), r.events[next:]...)
	}
}

func kindOf(what any) string {
	switch what.(type) {
	case Picture:
		return "picture"
	case Setup:
		return "setup"
	case Node:
		return "node"
	case Log:
		return "log"
	case []Cut:
		return "cuts"
	case Message:
		return "message"
	case Loss:
		return "loss"
	case Request:
		return "request"
	case SceneState:
		return "scene"
	}
	panic("recording: no event has this type")
}

// After returns the events after seq, and a channel that is closed when there are more. If seq
// is 0 or events were missed, the events start at the oldest keyframe.
func (r *Recorder) After(seq uint64) (events []Event, more <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.events) == 0 {
		return nil, r.more
	}
	first := r.events[0].Seq
	if seq+1 < first || seq > r.seq {
		return r.events[:len(r.events):len(r.events)], r.more
	}
	return r.events[seq+1-first : len(r.events) : len(r.events)], r.more
}

// View calls f with the current picture. The function must not retain any of it, or block.
func (r *Recorder) View(f func(p *Picture)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.picture.removeArrived(r.Now())
	f(&r.picture)
}
