package httpapi

import (
	"bytes"
	"net/http"
	"time"
)

// sink is where a stream's text goes. It is out when write returns, which is
// within writeTimeout.
type sink interface{ write(text []byte) error }

// answerSink is an answer as net/http sends it.
type answerSink struct {
	w       *answer
	control *http.ResponseController
}

// write leaves no deadline behind: HTTP/2 resets a stream whose write deadline passes, even
// while nothing is being written.
func (s answerSink) write(text []byte) error {
	s.armDeadline()
	if _, err := s.w.Write(text); err != nil {
		return err
	}
	if err := s.control.Flush(); err != nil {
		return err
	}
	_ = s.control.SetWriteDeadline(time.Time{})
	return nil
}

// armDeadline bounds the next write. A handler also calls it when it returns, for the end of
// the response that net/http then writes.
func (s answerSink) armDeadline() {
	// A writer without deadlines, as in tests, needs none moved.
	_ = s.control.SetWriteDeadline(time.Now().Add(writeTimeout))
}

// connSink is a connection of its own, whose end is that of the answer (RFC 9112,
// 6.3). What net/http keeps for each request that it serves, above all buffers and
// a deep stack, is more than half of what an idle stream would hold.
type connSink struct{ *connection }

// takeOver begins the answer, with the headers that are set, on the connection
// itself. It is nil where that cannot be, as with HTTP/2.
func takeOver(w *answer, r *http.Request) *connSink {
	if r.ProtoMajor != 1 || r.ProtoMinor < 1 {
		return nil
	}
	c := connIn(r)
	if c != nil {
		c.keep(true)
	}
	conn, _, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		if c != nil {
			c.keep(false)
		}
		return nil
	}
	w.started = true
	var head bytes.Buffer
	head.WriteString("HTTP/1.1 200 OK\r\n")
	_ = w.Header().Write(&head) // a buffer takes everything
	//nolint:forbidigo // a date is what is wanted
	head.WriteString("Date: " + time.Now().UTC().Format(http.TimeFormat) + "\r\nConnection: close\r\n\r\n")
	_ = conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, _ = conn.Write(head.Bytes()) // the next write fails too
	if c == nil {                   // the server is not one of ours
		c = &connection{Conn: conn, all: newConnections(0)}
	}
	return &connSink{c}
}

// Close frees its place among the connections, too.
func (s *connSink) Close() error {
	defer s.closed()
	return s.Conn.Close()
}

func (s *connSink) write(text []byte) error {
	if err := s.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	_, err := s.Write(text)
	return err
}

// awaitEnd returns when the client has left or the connection is closed. What it
// sends is no request that anybody will answer.
func (s *connSink) awaitEnd() {
	var ignored [16]byte
	for {
		if _, err := s.Read(ignored[:]); err != nil {
			return
		}
	}
}
