package leaderlink

import (
	"context"
	"net/http"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
)

const (
	// standbyEvery is how often missing standby streams are opened.
	standbyEvery = time.Second

	// standbyPatience is how long a standby may take to answer before a new stream is opened too.
	standbyPatience = 100 * time.Millisecond

	// pingEvery is well below the minute after which an unused stream closes.
	pingEvery   = 20 * time.Second
	pingTimeout = 10 * time.Second
)

// A standby is where a lane's next stream to a member would go.
type standby struct {
	to nodeTransport
	in lane
}

// Preconnect makes l keep unused streams to the voters that cluster returns, and keeps those to the leader
// from closing when they are idle. Forwarding to a new leader then needs no new connection, which DNS or a
// firewall may prevent. Call it at most once. It lasts until l is closed.
func (l *Link) Preconnect(cluster func() node.Cluster) {
	go func() {
		var tasks map[standby]context.CancelFunc
		for running := true; running; running = tick.Wait(l.ctx, standbyEvery) {
			tasks = l.syncStandbys(cluster().Members, tasks)
		}
	}()
	go func() {
		for tick.Wait(l.ctx, pingEvery) {
			l.touchStreams()
		}
	}()
}

// syncStandbys starts and stops the tasks that keep standby streams, and returns those that now run.
func (l *Link) syncStandbys(members []node.Member, before map[standby]context.CancelFunc) map[standby]context.CancelFunc {
	now := make(map[standby]context.CancelFunc)
	for _, m := range members {
		to := l.transportTo(m.Peer)
		if m.ID == l.node.ID() || m.Role == node.RoleNonvoter || to.addr == "" {
			continue
		}
		for _, s := range []standby{{to, mainLane}, {to, bulkLane}} {
			if now[s] = before[s]; now[s] == nil {
				ctx, stop := context.WithCancel(l.ctx)
				now[s] = stop
				go l.keepStandby(ctx, m.Peer, s)
			}
		}
	}
	for s, stop := range before {
		if now[s] == nil {
			stop()
		}
	}
	return now
}

// keepStandby keeps a stream in l.standbys until ctx is done.
func (l *Link) keepStandby(ctx context.Context, member node.Peer, s standby) {
	l.kept.Store(s, true)
	var pinged time.Time
	for running := true; running; running = tick.Wait(ctx, standbyEvery) {
		held, _ := l.standbys.Load(s)
		if conn, ok := held.(*mux.Conn); ok && conn.Ended() {
			l.standbys.CompareAndDelete(s, held) // after a reset, the connections in use are replaced first
		} else if !ok {
			if opened, err := l.connect(ctx, member); err == nil {
				pinged = time.Now()
				l.addStandby(s, opened)
			}
		} else if time.Since(pinged) >= pingEvery {
			_ = ping(ctx, conn, pingTimeout) // a stream without an answer ends
			pinged = time.Now()
		}
	}
	l.kept.Delete(s)
	if held, ok := l.standbys.LoadAndDelete(s); ok {
		held.(*mux.Conn).Abort()
	}
}

// addStandby keeps conn as the standby stream, or ends it if there is one.
func (l *Link) addStandby(s standby, conn *mux.Conn) {
	if _, has := l.standbys.LoadOrStore(s, conn); has {
		conn.Abort()
	}
}

// retire ends a stream. If it is idle, its connection becomes a standby again, because the member may
// lead again before a new one can be opened.
func (l *Link) retire(s *stream) {
	defer s.cancel()
	if _, kept := l.kept.Load(s.via); kept && s.idle() && !s.ended() && s.detach() {
		l.addStandby(s.via, s.conn)
	}
}

// acquire returns a connection for s: its standby, or a new one. It first checks that the member answers on
// the standby, because a write on a dead stream would have an unknown outcome. If that answer is late, it
// also connects anew, and takes whichever works first.
func (l *Link) acquire(s *stream) (*mux.Conn, error) {
	held, ok := l.standbys.LoadAndDelete(s.via)
	if !ok {
		return l.connect(s.ctx, s.to)
	}
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	var (
		kept, pinged = held.(*mux.Conn), make(chan struct{})
		answers      bool
	)
	go func() {
		defer close(pinged)
		if answers = ping(ctx, kept, dialTimeout) == nil; answers {
			cancel()
		}
	}()
	var fresh *mux.Conn
	err := l.unreachable(s.to, context.Canceled)
	if await.SleepOrWake(ctx, standbyPatience, pinged); ctx.Err() == nil {
		if fresh, err = l.connect(ctx, s.to); err == nil {
			cancel()
		}
	}
	if <-pinged; !answers {
		kept.Abort()
		return fresh, err
	}
	if fresh != nil {
		fresh.Abort()
	}
	return kept, nil
}

// touchStreams sends an operation on each stream to the leader. It does not wait for the result, because a
// timeout would end a stream that is only slow.
func (l *Link) touchStreams() {
	l.mu.Lock()
	streams := l.newest
	l.mu.Unlock()
	done, cancel := context.WithCancel(l.ctx)
	cancel()
	for _, s := range streams {
		select {
		case <-s.opened: // nil if there is none
			if s.conn != nil {
				_ = ping(done, s.conn, pingTimeout)
			}
		default:
		}
	}
}

func ping(ctx context.Context, conn *mux.Conn, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := conn.Do(ctx, &mux.Operation{Method: http.MethodGet, Target: "/healthz"}, time.Time{})
	return err
}
