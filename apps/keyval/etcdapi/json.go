package etcdapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/httpapi"
)

// jsonCall is a method that is served as JSON, too. It is one of two kinds.
type jsonCall struct {
	name   string
	by     any
	unary  grpc.MethodHandler
	stream *grpc.StreamDesc
	answer protoreflect.MessageType
}

// jsonCalls are all methods by the paths that their descriptions name.
func jsonCalls(all []service) map[string]*jsonCall {
	calls := map[string]*jsonCall{}
	for _, d := range all {
		for _, m := range d.Methods {
			addJSON(calls, d.ServiceName, m.MethodName, &jsonCall{by: d.by, unary: m.Handler})
		}
		for i := range d.Streams {
			addJSON(calls, d.ServiceName, d.Streams[i].StreamName, &jsonCall{by: d.by, stream: &d.Streams[i]})
		}
	}
	return calls
}

func addJSON(calls map[string]*jsonCall, service, method string, c *jsonCall) {
	described := describe(service, method)
	c.name, c.answer = "/"+service+"/"+method, answerOf(described)
	at, _ := proto.GetExtension(described.Options(), annotations.E_Http).(*annotations.HttpRule)
	for _, one := range append(at.GetAdditionalBindings(), at) {
		if path := one.GetPost(); path != "" { // there is no other method
			calls[path] = c
		}
	}
}

var errOtherSite = status.Error(codes.PermissionDenied, "a browser sent this for a web page of another site, which may not use this API")

// serveJSON answers as the gateway of etcd does, which has a client of gRPC behind it: users, limits
// and metrics are those of such a call.
func (s *Server) serveJSON(w http.ResponseWriter, r *http.Request) {
	path := r.URL.Path
	if call, is := strings.CutPrefix(path, jsonBefore); is {
		path = "/v3/" + call
	}
	c := s.json[path]
	switch {
	case c == nil:
		answerError(w, status.Error(codes.NotFound, http.StatusText(http.StatusNotFound)))
	case isWebSocket(r):
		s.serveWebSocket(w, r, c)
	case r.Method != http.MethodPost:
		answerError(w, status.Error(codes.Unimplemented, http.StatusText(http.StatusMethodNotAllowed)))
	case s.origin.Check(r) != nil: // else a page could have a browser change what the browser can reach
		answerError(w, errOtherSite)
	case c.stream != nil:
		s.serveJSONStream(w, r, c)
	default:
		s.serveJSONCall(w, r, c)
	}
}

func (s *Server) serveJSONCall(w http.ResponseWriter, r *http.Request, c *jsonCall) {
	body, done, err := s.HTTP.ReadBody(w, r)
	defer done()
	if err != nil {
		answerError(w, bodyError(err))
		return
	}
	ctx, leave := context.WithCancel(calledBy(r))
	defer leave()
	if lasting[c.name] {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Time{})
		defer httpapi.AfterLeave(r, leave)()
	}
	answer, err := c.unary(c.by, ctx, func(into any) error {
		return decodeJSON(json.NewDecoder(bytes.NewReader(body)), into)
	}, s.unary)
	if lasting[c.name] {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(unreadFor))
	}
	if err != nil {
		answerError(w, err)
		return
	}
	text, err := encodeJSON(answer.(proto.Message))
	if err != nil {
		answerError(w, err)
		return
	}
	w.Header()["Content-Type"] = typeJSON
	_, _ = w.Write(text) // the client may have left
}

var typeJSON = []string{"application/json"}

// calledBy is the context of a call by gRPC from whoever sent r.
func calledBy(r *http.Request) context.Context {
	from := &peer.Peer{Addr: address(r.RemoteAddr)}
	if r.TLS != nil {
		from.AuthInfo = credentials.TLSInfo{State: *r.TLS}
	}
	told := metadata.MD{}
	for name, values := range r.Header {
		if name, is := strings.CutPrefix(name, "Grpc-Metadata-"); is || name == "Authorization" {
			told.Append(name, values...)
		}
	}
	return metadata.NewIncomingContext(peer.NewContext(r.Context(), from), told)
}

// address is that of a client, as net/http has it.
type address string

var _ net.Addr = address("")

// Network implements net.Addr.
func (address) Network() string { return "tcp" }

func (a address) String() string { return string(a) }

// decodeJSON reads the next message. It is empty where there is none.
func decodeJSON(from *json.Decoder, into any) error {
	var text json.RawMessage
	err := from.Decode(&text)
	if err == nil {
		err = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, into.(proto.Message))
	} else if errors.Is(err, io.EOF) {
		return nil
	}
	if err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	return nil
}

// encodeJSON writes a message as etcd does, but for the spaces that protojson puts in as it likes.
func encodeJSON(m proto.Message) ([]byte, error) {
	text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	var short bytes.Buffer
	err = json.Compact(&short, text)
	return short.Bytes(), err
}

func bodyError(err error) error {
	var refused interface{ HTTPStatus() int }
	if errors.As(err, &refused) && refused.HTTPStatus() == http.StatusRequestEntityTooLarge {
		return rpctypes.ErrGRPCRequestTooLarge
	}
	return asStatus(err)
}

func answerError(w http.ResponseWriter, err error) {
	why := status.Convert(err)
	text, err := encodeJSON(why.Proto())
	if err != nil { // the text is no UTF-8
		text = []byte(`{"code":13,"message":"the error cannot be told"}`)
	}
	w.Header()["Content-Type"] = typeJSON
	if why.Code() == codes.Unauthenticated {
		w.Header().Set("WWW-Authenticate", why.Message())
	}
	w.WriteHeader(httpStatus(why.Err()))
	_, _ = w.Write(text) // the client may have left
}
