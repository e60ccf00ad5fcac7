package etcdapi

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coder/websocket"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/httpapi"
)

const (
	// bearerProtocol is the subprotocol that precedes a token. Browsers can set no other
	// header on a WebSocket.
	bearerProtocol = "Bearer"
	// closeWait is how long a client has to answer a close frame.
	closeWait = 2 * time.Second
	// requestWait is how long a client has to send the request of a unary call. Until then the call does
	// not count against the client's limits.
	requestWait = 10 * time.Second
)

// isWebSocket reports whether r is the opening handshake of a WebSocket.
func isWebSocket(r *http.Request) bool {
	has := func(header, want string) bool {
		return slices.ContainsFunc(listIn(r.Header, header), func(item string) bool { return strings.EqualFold(item, want) })
	}
	return r.Method == http.MethodGet && has("Connection", "upgrade") && has("Upgrade", "websocket")
}

// listIn returns the items of a comma-separated header.
func listIn(h http.Header, name string) (items []string) {
	for _, line := range h.Values(name) {
		for item := range strings.SplitSeq(line, ",") {
			items = append(items, strings.TrimSpace(item))
		}
	}
	return items
}

// asPost returns the POST request that a handshake stands for. Unlike etcd, it ignores
// cookies, because browsers send them automatically.
func asPost(r *http.Request) *http.Request {
	post := r.Clone(context.WithoutCancel(r.Context()))
	post.Method = http.MethodPost
	if offered := listIn(r.Header, "Sec-WebSocket-Protocol"); len(offered) > 1 && offered[0] == bearerProtocol {
		post.Header.Set("Authorization", "Bearer "+offered[1])
	}
	return post
}

// serveWebSocket serves a call with one JSON object in each message, as the WebSocket proxy in
// front of etcd's gateway does.
func (s *Server) serveWebSocket(w http.ResponseWriter, r *http.Request, c *jsonCall) {
	w.Header().Set("Connection", "close") // after a refusal, which frees the connection's place
	post := asPost(r)
	switch {
	case s.origin.Check(post) != nil: // checked as a POST, because any GET would pass
		answerError(w, errOtherSite)
		return
	case !s.sockets.add():
		answerError(w, rpctypes.ErrGRPCStopped)
		return
	}
	defer s.sockets.open.Done()
	free, err := httpapi.CountHijacked(r)
	if err != nil {
		answerError(w, status.Error(codes.Unavailable, err.Error()))
		return
	}
	defer free()
	taken := &hijacked{ResponseWriter: w}
	conn, err := websocket.Accept(taken, r, &websocket.AcceptOptions{
		Subprotocols:       []string{bearerProtocol},
		InsecureSkipVerify: true, // the origin was checked above
	})
	if err != nil {
		return // Accept has answered
	}
	conn.SetReadLimit(maxStreamedMessage)
	ctx, cancel := context.WithCancel(grpcContext(post))
	defer cancel()
	s.serveSocketStream(&socketStream{server: s, ctx: ctx, cancel: cancel, call: c, conn: conn, raw: taken.conn, requests: make(chan []byte)})
}

// serveSocketStream returns when the call has ended and the connection is closed.
func (s *Server) serveSocketStream(stream *socketStream) {
	defer context.AfterFunc(s.sockets.cut, func() {
		stream.cancel()
		_ = stream.raw.Close()
	})()
	var reading sync.WaitGroup
	reading.Go(stream.read)
	defer reading.Wait()
	if stream.call.stream == nil {
		stream.close("", s.callUnary(stream))
		return
	}
	stream.close("error", s.callStream(stream.call, stream))
}

// callUnary reads the request from the first message and sends the response that a POST would
// get.
func (s *Server) callUnary(stream *socketStream) error {
	late := time.AfterFunc(requestWait, stream.cancel)
	defer late.Stop()
	answer, err := s.callJSON(stream.ctx, stream.call, func(_ context.Context, _ *incoming, m proto.Message) error {
		defer late.Stop()
		return stream.RecvMsg(m)
	})
	if err != nil {
		return err
	}
	m, err := stream.call.message(answer)
	if err != nil {
		return err
	}
	return stream.send("", m)
}

// hijacked keeps the connection that the WebSocket takes over. Only a deadline of that connection
// bounds the closing handshake with a client that stops in the middle of a frame.
type hijacked struct {
	http.ResponseWriter
	conn net.Conn
}

// Hijack implements http.Hijacker.
func (h *hijacked) Hijack() (conn net.Conn, buffered *bufio.ReadWriter, err error) {
	h.conn, buffered, err = http.NewResponseController(h.ResponseWriter).Hijack()
	return h.conn, buffered, err
}

// sockets are the open WebSockets, which net/http neither waits for nor closes.
type sockets struct {
	cut    context.Context // ends when they must be closed immediately
	cutOff context.CancelFunc
	open   sync.WaitGroup

	mu       sync.Mutex
	draining bool
}

func newSockets() *sockets {
	s := &sockets{}
	s.cut, s.cutOff = context.WithCancel(context.Background())
	return s
}

// add registers a WebSocket. It returns false if the server is draining.
func (s *sockets) add() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.draining {
		s.open.Add(1)
	}
	return !s.draining
}

// drain waits until all are closed, and closes them when ctx ends.
func (s *sockets) drain(ctx context.Context) {
	s.mu.Lock()
	s.draining = true
	s.mu.Unlock()
	defer context.AfterFunc(ctx, s.cutOff)()
	s.open.Wait()
}

// socketStream is a stream of JSON messages on a WebSocket. It implements grpc.ServerStream.
type socketStream struct {
	noMetadata
	server *Server
	ctx    context.Context
	cancel context.CancelFunc
	call   *jsonCall
	conn   *websocket.Conn
	raw    net.Conn // underlies conn

	requests chan []byte   // the client's messages
	rest     *json.Decoder // decodes the latest message; nil before the first
}

var _ grpc.ServerStream = (*socketStream)(nil)

// read passes on the client's messages until the connection closes, and then ends the call. It
// also runs for calls with a single request, because reading answers pings and detects a
// disconnect.
func (s *socketStream) read() {
	defer s.cancel()
	for wanted := true; ; {
		// A context that ends would close the connection before the last message is sent.
		_, message, err := s.conn.Read(context.Background())
		if err != nil {
			return
		}
		if !wanted || len(bytes.TrimSpace(message)) == 0 {
			continue
		}
		select {
		case s.requests <- message:
			wanted = s.call.stream != nil && s.call.stream.ClientStreams
		case <-s.ctx.Done():
			return
		}
	}
}

// RecvMsg implements grpc.ServerStream. As with etcd, a message may have several requests.
func (s *socketStream) RecvMsg(m any) error {
	if s.rest == nil || !s.rest.More() {
		select {
		case message := <-s.requests:
			s.rest = json.NewDecoder(bytes.NewReader(message))
		case <-s.ctx.Done():
			return s.ctx.Err()
		}
	}
	return s.server.decodeJSON(s.rest, m.(proto.Message))
}

// SendMsg implements grpc.ServerStream.
func (s *socketStream) SendMsg(m any) error {
	answer, err := s.call.message(m)
	if err != nil {
		return err
	}
	return s.send("result", answer)
}

// send sends m, wrapped in an object under field unless field is empty.
func (s *socketStream) send(field string, m proto.Message) error {
	text, err := encodeJSON(m)
	if err != nil {
		return err
	}
	if field != "" {
		text = wrapJSON(field, text)
	}
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	return s.conn.Write(ctx, websocket.MessageText, text)
}

// close sends the error that the call ended with, if any, and closes the connection.
func (s *socketStream) close(field string, err error) {
	if err != nil && s.ctx.Err() == nil {
		_ = s.send(field, status.Convert(err).Proto()) // the client may have left
	}
	s.cancel()
	_ = s.raw.SetReadDeadline(time.Now().Add(closeWait))
	_ = s.conn.Close(closeCode(err), "") // it is closed in any case
}

// closeCode tells a client whether to connect again.
func closeCode(err error) websocket.StatusCode {
	switch code := httpStatus(err); {
	case code == http.StatusOK:
		return websocket.StatusNormalClosure
	case code == http.StatusServiceUnavailable, code == http.StatusTooManyRequests:
		return websocket.StatusTryAgainLater
	case code < http.StatusInternalServerError:
		return websocket.StatusPolicyViolation
	}
	return websocket.StatusInternalError
}

// Context implements grpc.ServerStream.
func (s *socketStream) Context() context.Context { return s.ctx }
