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
	queued atomic.Pointer[time.Time] // see noteQueue
	drain  atomic.Pointer[drain]     // the last one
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
func (u *Uplink) noteStarved(delay time.Duration) {
	if d := u.drain.Load(); d == nil || time.Since(d.began) > 10*time.Second {
		now := time.Now()
		u.drain.Store(&drain{began: now, ends: now.Add(3 * time.Second), settle: 2 * delay})
	}
}

// A drain is a period in which no transfer causes a queue.
type drain struct {
	began, ends time.Time
	settle      time.Duration // how long it takes until every transfer has met the empty path
}

func (d *drain) lasts() bool { return d != nil && time.Now().Before(d.ends) }

// drained reports whether a drain has emptied the queues, so that any delay is distance.
func (u *Uplink) drained() bool {
	d, queued := u.drain.Load(), u.queued.Load()
	return d.lasts() && time.Since(d.began) >= d.settle && (queued == nil || time.Since(*queued) >= d.settle)
}

// endDrain ends the drain as soon as the other transfers have measured their distance, because it
// holds back writes.
func (u *Uplink) endDrain() {
	d := u.drain.Load()
	if ends := time.Now().Add(d.settle); ends.Before(d.ends) {
		u.drain.CompareAndSwap(d, &drain{d.began, ends, d.settle})
	}
}

// drains reports whether transfers should cause no queue for now.
func (u *Uplink) drains() bool { return u.drain.Load().lasts() }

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

// RoundTrip returns the shortest round trip of the last heartbeats, or 0.
func (p *Path) RoundTrip() time.Duration { return time.Duration(p.roundTrip.Load()) }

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
