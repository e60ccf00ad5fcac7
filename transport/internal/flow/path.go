// Package flow decides how much a transport sends to a peer before it waits. A [Window] counts the
// requests of a pipeline, and a [Meter] the bytes of large requests and snapshots. Both follow
// what they measure on the [Path] to that peer, and neither delays anything on a fast local network.
package flow

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// An Uplink is what all paths of a node may share. The zero value is ready to use.
type Uplink struct {
	queued  atomic.Pointer[time.Time] // see noteQueue
	starved atomic.Pointer[time.Time] // see noteStarved
}

// noteQueue is called by a transfer that meets a queue and could send less, or is about to send more.
func (u *Uplink) noteQueue() { u.queued.Store(new(time.Now())) }

// queues reports whether this node's own transfers may be causing a queue. Without that knowledge,
// each of two transfers would take the other's queue for distance, and add to it.
func (u *Uplink) queues() bool {
	at := u.queued.Load()
	return at != nil && time.Since(*at) < time.Second
}

// noteStarved is called by a transfer that meets a delay although it sends the minimum, while others
// cause a queue. It can tell whether that delay is their queue only if they drain it.
func (u *Uplink) noteStarved() {
	if at := u.starved.Load(); at == nil || time.Since(*at) > 10*time.Second {
		u.starved.Store(new(time.Now()))
	}
}

// drains reports whether transfers should cause no queue for now.
func (u *Uplink) drains() bool {
	at := u.starved.Load()
	return at != nil && time.Since(*at) < 3*time.Second
}

// NewPath returns the path to another peer.
func (u *Uplink) NewPath() *Path { return &Path{uplink: u} }

// A Path holds what is known about the network between this node and one peer. It is safe for
// concurrent use.
type Path struct {
	uplink    *Uplink
	roundTrip atomic.Int64 // the minimum of recent
	bytes     atomic.Int64 // the limit of a Meter; 0 until one has measured

	mu     sync.Mutex
	recent []time.Duration // the round trips of the last heartbeats
}

// NoteHeartbeat records the round trip of a heartbeat. Unlike other requests, a heartbeat waits for
// neither the peer's disk nor earlier requests.
func (p *Path) NoteHeartbeat(took time.Duration) {
	const keep = 8
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.recent) == keep {
		p.recent = slices.Delete(p.recent, 0, 1)
	}
	p.recent = append(p.recent, took)
	p.roundTrip.Store(int64(slices.Min(p.recent)))
}

// signal wakes one waiter. It has a capacity of 1.
type signal chan struct{}

func (s signal) send() {
	select {
	case s <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// wait releases mu until s is sent. It returns false if done is closed first.
func (s signal) wait(mu *sync.Mutex, done <-chan struct{}) bool {
	mu.Unlock()
	defer mu.Lock()
	select {
	case <-s:
		return true
	case <-done:
		return false
	}
}
