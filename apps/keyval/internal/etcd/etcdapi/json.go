package etcdapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/jsoncheck"
)

// jsonCall is a unary or streaming method that is also served as JSON.
type jsonCall struct {
	name   string
	impl   any
	unary  grpc.MethodHandler
	stream *grpc.StreamDesc
	answer protoreflect.MessageType
}

// jsonCalls returns all methods by the paths in their HTTP annotations.
func jsonCalls(all []grpcService) map[string]*jsonCall {
	calls := map[string]*jsonCall{}
	for _, d := range all {
		for _, m := range d.Methods {
			addJSON(calls, d.ServiceName, m.MethodName, &jsonCall{impl: d.impl, unary: m.Handler})
		}
		for i := range d.Streams {
			addJSON(calls, d.ServiceName, d.Streams[i].StreamName, &jsonCall{impl: d.impl, stream: &d.Streams[i]})
		}
	}
	return calls
}

func addJSON(calls map[string]*jsonCall, service, method string, c *jsonCall) {
	described := describe(service, method)
	c.name, c.answer = "/"+service+"/"+method, answerOf(described)
	at, _ := proto.GetExtension(described.Options(), annotations.E_Http).(*annotations.HttpRule)
	for _, one := range append(at.GetAdditionalBindings(), at) {
		if path := one.GetPost(); path != "" { // all bindings use POST
			calls[path] = c
		}
	}
}

var errOtherSite = status.Error(codes.PermissionDenied, "cross-origin request refused: a web page of another site may not use this API")

// serveJSON responds like etcd's gateway, which is a gRPC client: the same authentication,
// limits and metrics apply as for a gRPC call.
func (s *Server) serveJSON(w http.ResponseWriter, r *http.Request) {
	path := r.URL.Path
	if call, is := strings.CutPrefix(path, legacyJSONPrefix); is {
		path = "/v3/" + call
	}
	c := s.json[path]
	switch busy := httpapi.CheckConnLimit(r.Context()); {
	case c == nil:
		answerError(w, status.Error(codes.NotFound, http.StatusText(http.StatusNotFound)))
	case isWebSocket(r):
		s.serveWebSocket(w, r, c)
	case busy != nil:
		w.Header().Set("Connection", "close")
		answerError(w, status.Error(codes.Unavailable, busy.Error()))
	case r.Method != http.MethodPost:
		answerError(w, status.Error(codes.Unimplemented, http.StatusText(http.StatusMethodNotAllowed)))
	case s.origin.Check(r) != nil: // prevents cross-site request forgery
		answerError(w, errOtherSite)
	case c.stream != nil:
		s.serveJSONStream(w, r, c)
	default:
		s.serveJSONCall(w, r, c)
	}
}

func (s *Server) serveJSONCall(w http.ResponseWriter, r *http.Request, c *jsonCall) {
	abandoned := s.HTTP.TrackClient(r)
	ctx, leave := context.WithCancel(withClient(grpcContext(r), abandoned))
	defer leave()
	read, done, stop := false, func() {}, func() bool { return false }
	defer func() { done() }()
	defer func() { stop() }()
	answer, err := s.callJSON(ctx, c, func(ctx context.Context, in *incoming, m proto.Message) (err error) {
		var body []byte
		read = true
		if body, done, err = s.HTTP.ReadBody(w, r); err != nil {
			return bodyError(err)
		}
		if longLived[c.name] {
			_ = http.NewResponseController(w).SetWriteDeadline(time.Time{})
			stop = httpapi.AfterDisconnect(r, leave)
		}
		return in.decodeBody(ctx, body, m)
	})
	if !read && r.Header["Expect"] == nil { // many clients read nothing until they have sent everything
		_, _ = io.CopyN(io.Discard, r.Body, 2*maxValue)
	}
	if longLived[c.name] {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout))
	}
	unknown := err != nil && mayYetCommit(err)
	client := clientOf(ctx, c.name)
	switch left := client != nil && client(unknown); {
	case left && unknown: // other clients get etcd's 503
		answerErrorWith(w, http.StatusGatewayTimeout, err)
	case err != nil:
		answerError(w, err)
	default:
		answerJSON(w, answer)
	}
}

// callJSON serves a unary call as gRPC would, with the same users, limits and metrics.
func (s *Server) callJSON(ctx context.Context, c *jsonCall, receive receiveFunc) (any, error) {
	return c.unary(c.impl, ctx, skipDecoding, func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		return s.serveUnary(ctx, request, info, handler, receive)
	})
}

var typeJSON = []string{"application/json"}

// grpcContext returns the context that a gRPC call from the sender of r would have.
func grpcContext(r *http.Request) context.Context {
	md := metadata.MD{}
	for name, values := range r.Header {
		if name, is := strings.CutPrefix(name, "Grpc-Metadata-"); is || name == "Authorization" {
			md.Append(name, values...)
		}
	}
	return metadata.NewIncomingContext(withCarrier(r), md)
}

// decodeBody decodes the first message in the body of a unary call.
func (in *incoming) decodeBody(ctx context.Context, body []byte, m proto.Message) (err error) {
	if !json.Valid(body) { // only then is it worth the copies that a decoder makes
		if body, err = nextJSON(json.NewDecoder(bytes.NewReader(body))); err != nil {
			return err
		}
	}
	if err := in.admitEntries(ctx, m, jsoncheck.Measure(body).Elements, 0); err != nil {
		return err
	}
	if err := unmarshalJSON(body, m); err != nil {
		return err
	}
	return in.s.checkSize(ctx, proto.Size(m))
}

// decodeJSON reads the next message of a stream.
func (s *Server) decodeJSON(from *json.Decoder, m proto.Message) error {
	text, err := nextJSON(from)
	if err != nil {
		return err
	}
	if err := s.checkEntries(m, jsoncheck.Measure(text).Elements); err != nil {
		return err
	}
	return unmarshalJSON(text, m)
}

// nextJSON returns the text of the next message. At the end of the input, that is an empty message.
func nextJSON(from *json.Decoder) ([]byte, error) {
	var text json.RawMessage
	switch err := from.Decode(&text); {
	case errors.Is(err, io.EOF):
		return []byte("{}"), nil
	case err != nil:
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	return text, nil
}

func unmarshalJSON(text []byte, m proto.Message) error {
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(text, m); err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	return nil
}

// encodeJSON encodes a message as etcd does, but without protojson's random spaces.
func encodeJSON(m proto.Message) ([]byte, error) {
	text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	var short bytes.Buffer
	err = json.Compact(&short, text)
	return short.Bytes(), err
}

// bodyError converts an error of [httpapi.Handler.ReadBody].
func bodyError(err error) error {
	var refused interface{ HTTPStatus() int }
	if errors.As(err, &refused) {
		switch refused.HTTPStatus() {
		case http.StatusRequestEntityTooLarge:
			return rpctypes.ErrGRPCRequestTooLarge
		case http.StatusBadRequest:
			return status.Error(codes.InvalidArgument, err.Error())
		case http.StatusServiceUnavailable:
			return status.Error(codes.Unavailable, err.Error())
		}
	}
	return asStatus(err)
}

func answerError(w http.ResponseWriter, err error) { answerErrorWith(w, httpStatus(err), err) }

func answerErrorWith(w http.ResponseWriter, code int, err error) {
	why := status.Convert(err)
	// Clients that were written for etcd 3.5, such as Patroni 3.0, read the field error.
	text, _ := json.Marshal(struct { // numbers and strings always marshal
		Code    uint32 `json:"code"`
		Message string `json:"message"`
		Error   string `json:"error"`
	}{uint32(why.Code()), why.Message(), why.Message()})
	w.Header()["Content-Type"] = typeJSON
	if why.Code() == codes.Unauthenticated {
		w.Header().Set("WWW-Authenticate", why.Message())
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(text))) // it may be flushed before the request has ended
	w.WriteHeader(code)
	_, _ = w.Write(text) // the client may have left
}

const (
	// maxStreamedMessage limits the size of one client message on a stream.
	maxStreamedMessage = 256 << 10
	// writeTimeout is how long a client may leave a response unread before it is disconnected.
	writeTimeout = 10 * time.Second
)

// jsonStream is a bidirectional stream of JSON messages. It implements grpc.ServerStream.
type jsonStream struct {
	noMetadata
	server  *Server
	ctx     context.Context
	cancel  context.CancelFunc
	request *http.Request
	call    *jsonCall
	w       http.ResponseWriter
	control *http.ResponseController
	begun   bool // something was sent

	reading sync.Mutex
	source  endReader
	body    *io.LimitedReader // of source
	from    *json.Decoder
	over    bool        // the body must no longer be read
	leaving func() bool // stops watching for a disconnect; nil until that has started
}

var _ grpc.ServerStream = (*jsonStream)(nil)

func (s *Server) serveJSONStream(w http.ResponseWriter, r *http.Request, c *jsonCall) {
	stream := &jsonStream{server: s, request: r, call: c, w: w, control: http.NewResponseController(w)}
	stream.source.r, stream.body = r.Body, &io.LimitedReader{R: &stream.source}
	stream.ctx, stream.cancel = context.WithCancel(grpcContext(r))
	defer stream.cancel()
	stream.from = json.NewDecoder(stream.body)
	_ = stream.control.EnableFullDuplex() // HTTP/2 always does that
	_ = stream.control.SetReadDeadline(time.Time{})
	_ = stream.control.SetWriteDeadline(time.Time{})
	defer stream.end()
	if err := s.callStream(c, stream); err != nil {
		stream.fail(err)
	}
}

// callStream serves a streaming call as gRPC would, with the same users, limits and metrics.
func (s *Server) callStream(c *jsonCall, on grpc.ServerStream) error {
	info := &grpc.StreamServerInfo{FullMethod: c.name, IsClientStream: c.stream.ClientStreams, IsServerStream: c.stream.ServerStreams}
	return s.serveStream(c.impl, on, info, c.stream.Handler)
}

// end waits until no read of the body is in progress, because net/http takes the body back.
func (j *jsonStream) end() {
	_ = j.control.SetWriteDeadline(time.Now().Add(writeTimeout)) // for the end of the response
	if !j.reading.TryLock() {
		_ = j.control.SetReadDeadline(time.Now())
		j.reading.Lock()
	}
	defer j.reading.Unlock()
	j.over = true
	if j.leaving != nil {
		j.leaving()
	}
}

// RecvMsg implements grpc.ServerStream. It returns [io.EOF] at the end of the input.
func (j *jsonStream) RecvMsg(m any) error {
	j.reading.Lock()
	defer j.reading.Unlock()
	if j.over {
		return io.EOF
	}
	j.body.N = maxStreamedMessage
	if !j.from.More() {
		if j.leaving == nil {
			j.leaving = httpapi.AfterDisconnect(j.request, j.cancel)
		}
		return io.EOF
	}
	err := j.server.decodeJSON(j.from, m.(proto.Message))
	if err != nil && j.body.N == 0 { // the decoder took the limit for the end of the input
		return rpctypes.ErrGRPCRequestTooLarge
	}
	return err
}

// SendMsg implements grpc.ServerStream.
func (j *jsonStream) SendMsg(m any) error {
	answer, err := j.call.message(m)
	if err != nil {
		return err
	}
	return j.send("result", answer)
}

// message returns a response of the call, decoding it if the handler had already encoded it.
func (c *jsonCall) message(m any) (proto.Message, error) {
	switch m := m.(type) {
	case proto.Message:
		return m, nil
	case *lazyAnswer:
		return m.unpack(), nil
	}
	answer := c.answer.New().Interface()
	return answer, m.(encoded).into(answer)
}

// wrapJSON returns an object whose only field has text as its value, with room for a newline after it.
func wrapJSON(field string, text []byte) []byte {
	object := bytes.NewBuffer(make([]byte, 0, len(text)+len(field)+8))
	object.WriteString(`{"` + field + `":`)
	object.Write(text)
	object.WriteString("}")
	return object.Bytes()
}

// begin writes the header. If a stream ends before its request does, net/http reads the rest as
// another request, or panics. So a request that has not ended yet is its connection's last.
func (j *jsonStream) begin(status int) {
	j.begun = true
	j.w.Header()["Content-Type"] = typeJSON
	if j.request.ProtoMajor == 1 && !j.source.ended.Load() {
		j.w.Header().Set("Connection", "close")
	}
	j.w.WriteHeader(status)
}

// endReader notes when r has ended.
type endReader struct {
	r     io.Reader
	ended atomic.Bool
}

func (e *endReader) Read(b []byte) (int, error) {
	n, err := e.r.Read(b)
	if errors.Is(err, io.EOF) {
		e.ended.Store(true)
	}
	return n, err
}

func (j *jsonStream) send(as string, m proto.Message) error {
	text, err := encodeJSON(m)
	if err != nil {
		return err
	}
	if !j.begun {
		j.begin(http.StatusOK)
	}
	_ = j.control.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := j.w.Write(append(wrapJSON(as, text), '\n')); err != nil {
		return err
	}
	if err := j.control.Flush(); err != nil {
		return err
	}
	_ = j.control.SetWriteDeadline(time.Time{}) // HTTP/2 would reset the idle stream when it passes
	return nil
}

// fail ends the stream with an error. If nothing was sent yet, it also sets the HTTP status.
func (j *jsonStream) fail(err error) {
	if errors.Is(j.ctx.Err(), context.Canceled) {
		return // the client has left
	}
	if !j.begun {
		j.begin(httpStatus(err))
	}
	_ = j.send("error", status.Convert(err).Proto()) // the client may have left
}

// Context implements grpc.ServerStream.
func (j *jsonStream) Context() context.Context { return j.ctx }

// noMetadata is a stream without headers and trailers: no handler sets any.
type noMetadata struct{}

// SetHeader implements grpc.ServerStream.
func (noMetadata) SetHeader(metadata.MD) error { return nil }

// SendHeader implements grpc.ServerStream.
func (noMetadata) SendHeader(metadata.MD) error { return nil }

// SetTrailer implements grpc.ServerStream.
func (noMetadata) SetTrailer(metadata.MD) {}
