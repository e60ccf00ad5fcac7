package leaderlink

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/internal/inorder"
	"github.com/forkbikash/keyval/core/node"
)

// One connection can stall while others work, as on a path that drops large packets. Everything behind the
// lost packet then waits for as long as TCP retries. So the main stream is pinged when its results stop, and
// replaced if it stays silent although the leader answers on another. A stream that was only slow loses
// nothing: what was sent on it can still be answered.

const (
	// How many consecutive checks find a stream silent before it is pinged, and before it is replaced.
	pingAfter    = 2
	replaceAfter = 6

	// For divertFor after a stall, operations that may not fit in a small packet take the bulk lane, so
	// that they do not stall the new stream too.
	smallPacket = 1000
	divertFor   = time.Minute
)

// start is [mux.Conn.Start] on an open stream. It calls queued, unless that is nil, once o cannot be overtaken.
func (s *stream) start(o *mux.Operation, queued func()) (mux.Call, error) {
	if queued != nil && s.conn.Common()[inorder.Header] != nil {
		o.Fields = append(mux.Fields(inorder.Field), o.Fields...)
	} else {
		queued = nil // an older leader could swap pipelined writes, so each waits for the one before it
	}
	s.pending.Add(1)
	call, err := s.conn.Start(o, time.Time{})
	if err != nil {
		s.pending.Add(-1)
	} else if queued != nil {
		queued()
	}
	return call, err
}

// wait is [mux.Call.Wait], and records the stream's progress.
func (s *stream) wait(ctx context.Context, call mux.Call) (mux.Result, error) {
	defer s.pending.Add(-1)
	r, err := call.Wait(ctx)
	if err == nil {
		s.silence.Store(0)
		s.answered.Store(true)
	} else {
		s.silence.CompareAndSwap(0, 1) // it may still block the stream
	}
	return r, err
}

// checkProgress is called every leaderCheckInterval.
func (l *Link) checkProgress(s *stream) {
	if s.via.in != mainLane || s.pending.Load() == 0 && s.silence.Load() == 0 {
		return
	}
	switch checks := s.silence.Add(1); {
	case checks == pingAfter:
		go func() {
			if ping(s.ctx, s.conn, time.Minute) == nil {
				s.silence.Store(0)
			}
		}()
	case checks%replaceAfter == 0:
		go l.replace(s)
	}
}

// replace opens another stream, which takes over if s is still silent by then.
func (l *Link) replace(s *stream) {
	next := l.newStream(s.to, mainLane)
	if l.open(next); next.err != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.newest[mainLane] != s || s.silence.Load() < replaceAfter {
		l.retire(next)
		return
	}
	l.stalled.Store(new(time.Now()))
	l.use(next)
	s.conn.Close()
	l.newest[bulkLane].drain() // it may have stalled too, and its silence proves nothing
}

// Ping returns an error unless l can forward to a member. For the leader, it tests the stream in use, so a
// dead one is replaced before a write needs it. Any result since the last call counts as an answer.
func (l *Link) Ping(ctx context.Context, member node.Peer) error {
	err := l.pingMember(ctx, member)
	if e, ok := errors.AsType[*NotServedError](err); ok && e.Reason == Unreachable {
		return fmt.Errorf("no answer at %s: %w", e.at, e.Cause)
	}
	return err
}

func (l *Link) pingMember(ctx context.Context, member node.Peer) error {
	if leader, _ := l.node.Leader(); leader != member {
		conn, err := l.connect(ctx, member)
		if err == nil {
			conn.Abort()
		}
		return err
	}
	s := l.streamTo(member, mainLane)
	if s.answered.Swap(false) {
		return nil
	}
	patient, cancel := context.WithCancel(l.ctx) // a deadline would end a stream that is only slow
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	_, err := l.Do(patient, member, &mux.Operation{Method: http.MethodGet, Target: "/healthz"})
	if err != nil && ctx.Err() != nil {
		return l.unreachable(member, ctx.Err())
	}
	return err
}

// diverts reports whether o must avoid the main lane.
func (l *Link) diverts(o *mux.Operation) bool {
	at := l.stalled.Load()
	return at != nil && len(o.Target)+len(o.Fields)+len(o.Body) > smallPacket && time.Since(*at) < divertFor
}
