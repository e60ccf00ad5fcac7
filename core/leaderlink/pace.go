package leaderlink

import "time"

// An older leader serves the operations of a stream concurrently, so it may swap ordered writes that arrive
// together. Each is therefore sent once the previous one is answered, or has had a head start. The queue of a busy
// key would never end at that pace, so it holds only for the beginning of a burst.
const (
	headStart = 100 * time.Millisecond
	paceFor   = time.Second
	burstFor  = 10 * time.Second // a later write begins another burst
)

// pace delays the call of queued. Call sent once the write has its place in the stream, and ended after its answer.
func (s *stream) pace(queued func()) (sent, ended func()) {
	if began := s.burst.Load(); began == nil || time.Since(*began) >= burstFor {
		s.burst.Store(new(time.Now()))
	} else if time.Since(*began) >= paceFor {
		return queued, func() {}
	}
	var timer *time.Timer
	return func() { timer = time.AfterFunc(headStart, queued) }, func() {
		if timer != nil {
			timer.Stop()
			queued()
		}
	}
}
