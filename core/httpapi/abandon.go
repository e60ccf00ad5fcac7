package httpapi

import (
	"context"
	"net"
	"net/http"
	"syscall"
	"time"
)

// A client that times out closes its connection, and may then write a newer value. If the node sent the
// abandoned write to the next leader, it could replace that value. So once a connection has reached EOF,
// the node starts no attempt that follows a missing or lost leader. That includes a client that has only
// half-closed, because the two cannot be told apart in time.

// backlogTime is how long after a change of the leader a node may still read requests that arrived before it.
// They wait in the sockets while the node is paused.
const backlogTime = 2 * time.Second

// A departure notices that the client of a write has left while the leader changed. It makes no system
// call unless the leader has just changed or an attempt has failed.
type departure struct {
	h       *Handler
	carrier *http.Request // the write's request, or its stream
	stream  bool
	arrival leadership
}

// leadership is a comparable value that changes with the leader.
type leadership struct {
	term uint64
	next <-chan struct{}
}

func (h *Handler) leadership() leadership {
	return leadership{h.node.Term(), h.node.LeaderChange().Next}
}

// streamKey is the context key for the request of an operation's stream.
type streamKey struct{}

// departureOf must be called before r waits for anything.
func (h *Handler) departureOf(r *http.Request) departure {
	if d, is := h.streamDeparture(r.Context()); is {
		return d
	}
	return departure{h, r, false, h.leadership()}
}

// streamDeparture is departureOf for the context of a stream's operations.
func (h *Handler) streamDeparture(ctx context.Context) (d departure, isStream bool) {
	if r, is := ctx.Value(streamKey{}).(*http.Request); is {
		return departure{h, r, true, h.leadership()}, true
	}
	return d, false
}

// abandoned reports whether the next attempt must not start. Retry says that an earlier one has failed.
// The connection remembers the answer, for the writes that were queued behind this one.
func (d departure) abandoned(retry bool) bool {
	conn := requestConn(d.carrier)
	switch {
	case conn != nil && conn.abandoned.Load():
		return true
	case !retry && d.arrival == d.h.leadership() && !d.h.predatesLeader(conn):
		return false
	case conn == nil:
		return d.carrier.Context().Err() != nil
	}
	// The context alone would not do: see lazyConn. That of a stream also ends when the node stops reading.
	closed, known := peerClosed(conn.Conn)
	if closed || d.carrier.Context().Err() != nil && (!d.stream || !known) {
		conn.abandoned.Store(true)
	}
	return conn.abandoned.Load()
}

// TrackClient is for a write of another API, and must be called before r waits for anything. Abandoned
// reports whether the client has closed or half-closed its connection, and either the leader has changed
// since or retry is true. No attempt may start then, because it could replace a newer write of that
// client. Call it before each attempt, and after the last for the sake of pipelined requests.
func (h *Handler) TrackClient(r *http.Request) (abandoned func(retry bool) bool) {
	return h.departureOf(r).abandoned
}

// predatesLeader reports whether a connection's last bytes are known to have arrived before the leader changed.
func (h *Handler) predatesLeader(conn *connection) bool {
	if conn == nil {
		return false
	}
	age := time.Since(h.node.LeaderChange().At)
	if age > backlogTime {
		return false
	}
	var silence time.Duration
	_ = withSocket(conn.Conn, func(fd uintptr) { silence = socketSilence(fd) }) // a closed one has no request to serve
	return silence > age
}

// peerClosed reports whether the other end of c has stopped sending. It neither reads nor waits.
func peerClosed(c net.Conn) (closed, known bool) {
	if withSocket(c, func(fd uintptr) { closed, known = socketClosed(fd) }) != nil {
		return true, true // this end is closed
	}
	return closed, known
}

// withSocket calls f with the socket of c, if it has one.
func withSocket(c net.Conn, f func(fd uintptr)) error {
	switch c := c.(type) {
	case syscall.Conn:
		raw, err := c.SyscallConn()
		if err != nil {
			return err
		}
		return raw.Control(f)
	case interface{ NetConn() net.Conn }: // such as TLS
		return withSocket(c.NetConn(), f)
	}
	return nil
}
