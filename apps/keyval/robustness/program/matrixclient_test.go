//go:build long

package program_test

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/coder/websocket"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
)

// errRefused marks a refusal of the credential. Any other error, such as a timeout or a malformed
// request, does not show that access has ended.
var errRefused = errors.New("refused")

// errClosed marks a connection that the node has closed.
var errClosed = errors.New("connection closed")

func refused(why any) error { return fmt.Errorf("%w: %v", errRefused, why) }

// httpVerdict is nil for a response that grants access.
func httpVerdict(code int, body []byte) error {
	var p api.Problem
	_ = json.Unmarshal(body, &p) // other bodies have no code
	switch text := fmt.Sprintf("%d %.300s", code, bytes.TrimSpace(body)); {
	case code/100 == 2:
		return nil
	case code == http.StatusUnauthorized, p.Code == "forbidden", p.Code == "removed":
		return refused(text)
	default:
		return problemError{p.Code, text}
	}
}

// A problemError is an HTTP error other than a refusal.
type problemError struct{ code, text string }

func (e problemError) Error() string { return e.text }

// except returns err, or nil if it is the problem with that code.
func except(code string, err error) error {
	if p, ok := errors.AsType[problemError](err); ok && p.code == code {
		return nil
	}
	return err
}

// etcdVerdict also classifies by the message, because the errors of locks and canceled watches have no
// code.
func etcdVerdict(code codes.Code, message string) error {
	texts := []error{rpctypes.ErrUserEmpty, rpctypes.ErrAuthFailed, rpctypes.ErrInvalidAuthToken, rpctypes.ErrPermissionDenied}
	if code == codes.Unauthenticated || code == codes.PermissionDenied ||
		slices.ContainsFunc(texts, func(e error) bool { return strings.Contains(message, e.Error()) }) {
		return refused(message)
	}
	return status.Error(code, message)
}

// isAlert reports whether the node has sent a TLS alert. gRPC keeps only the text of the error.
func isAlert(err error) bool {
	return err != nil && strings.Contains(err.Error(), "remote error: tls:")
}

// networkVerdict treats a TLS alert as a refusal.
func networkVerdict(err error) error {
	switch {
	case err == nil:
		return nil
	case isAlert(err):
		return refused(err)
	case errors.Is(err, errRefused), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	}
	return fmt.Errorf("%w: %v", errClosed, err)
}

// A visitor uses one credential at one node, and keeps its connections alive.
type visitor struct {
	*credential
	m            *matrix
	at           *node
	http1, http2 *http.Transport
	grpc         *grpc.ClientConn

	operating  sync.Mutex
	operations *mux.Conn // nil until it is needed
}

func (m *matrix) visit(c *credential, at *node) *visitor {
	v := &visitor{credential: c, m: m, at: at}
	v.http1 = &http.Transport{TLSClientConfig: v.tls()}
	v.http2 = &http.Transport{TLSClientConfig: v.tls(), Protocols: new(http.Protocols)}
	v.http2.Protocols.SetHTTP2(true)
	secure := credentials.NewTLS(v.tls())
	if m.plain { // only gRPC is served over HTTP/2 then
		v.http1, v.http2 = &http.Transport{DialTLSContext: dialPlain}, &http.Transport{DialTLSContext: dialPlain}
		secure = insecure.NewCredentials()
	}
	var err error
	v.grpc, err = grpc.NewClient("passthrough:///"+at.HTTP, grpc.WithNoProxy(), grpc.WithTransportCredentials(secure))
	if err != nil {
		panic(err) // the options are constant
	}
	return v
}

func (v *visitor) close() {
	if v.operations != nil {
		v.operations.Abort()
	}
	_ = v.grpc.Close()
	v.http1.CloseIdleConnections()
	v.http2.CloseIdleConnections()
}

func (v *visitor) tls() *tls.Config {
	c := v.credential
	return &tls.Config{
		ServerName:         v.at.ID, // keeps the nodes' TLS sessions separate
		InsecureSkipVerify: true,    // the matrix tests what servers accept
		CurvePreferences:   []tls.CurveID{tls.X25519},
		ClientSessionCache: c.sessions,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if c.certificate == nil {
				return cmp.Or(v.m.anyClient, new(tls.Certificate)), nil
			}
			return c.certificate()
		},
	}
}

// asUser returns the header with which a node accesses keys. It names the user on whose behalf the node
// acts.
func (c *credential) asUser() http.Header {
	const rootID = "1"
	if c.certificate == nil || c.ofClient {
		return nil
	}
	return http.Header{api.HeaderUser: {rootID}}
}

// open sends a request, and returns the response if it grants access.
func (v *visitor) open(ctx context.Context, via *http.Transport, method, path string, header http.Header, body io.Reader) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, "https://"+v.at.HTTP+path, body)
	if err != nil {
		return nil, err
	}
	maps.Copy(r.Header, v.header)
	maps.Copy(r.Header, header)
	return judging{via}.RoundTrip(r)
}

// judging is a transport that turns a response other than 2xx into its verdict.
type judging struct{ http.RoundTripper }

func (j judging) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := j.RoundTripper.RoundTrip(r)
	if err != nil || resp.StatusCode < http.StatusMultipleChoices {
		return resp, networkVerdict(err)
	}
	defer resp.Body.Close()  //nolint:errcheck // read-only
	var body json.RawMessage // not to EOF, which would wait for the end of the request
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil && resp.StatusCode >= http.StatusBadRequest {
		return nil, networkVerdict(fmt.Errorf("%s: %w", resp.Status, err))
	}
	if resp.ContentLength > 0 {
		_, _ = io.Copy(io.Discard, resp.Body) // so that the connection is reused
	}
	if strings.HasPrefix(r.URL.Path, "/v3/") {
		return nil, etcdJSONError(body)
	}
	return nil, httpVerdict(resp.StatusCode, body)
}

// call sends a request with a JSON body, unless in is nil, and decodes the response into out,
// unless that is nil.
func (v *visitor) call(ctx context.Context, via *http.Transport, method, path string, header http.Header, in, out any) error {
	var body io.Reader
	if in != nil {
		text, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = bytes.NewReader(text)
	}
	resp, err := v.open(ctx, via, method, path, header, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	text, err := io.ReadAll(resp.Body)
	if err != nil || out == nil {
		return networkVerdict(err)
	}
	return json.Unmarshal(text, out)
}

// operate sends an operation on the visitor's stream, and reopens the stream if it has ended.
func (v *visitor) operate(ctx context.Context, method, target string) error {
	v.operating.Lock()
	defer v.operating.Unlock()
	if v.operations == nil || v.operations.Ended() {
		var err error
		if v.operations, err = mux.Open(ctx, judging{v.http2}, "https://"+v.at.HTTP, v.header); err != nil {
			return err
		}
	}
	deadline, _ := ctx.Deadline()
	result, err := v.operations.Do(ctx, &mux.Operation{Method: method, Target: target, Fields: mux.FieldsOf(v.asUser())}, deadline)
	if err != nil {
		return err
	}
	return httpVerdict(result.Status, result.Body)
}

// unending returns a request body that begins with first, and ends with ctx.
func unending(ctx context.Context, first []byte) io.Reader {
	rest, w := io.Pipe()
	context.AfterFunc(ctx, func() { _ = w.Close() })
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(first), rest), rest}
}

// dial opens a connection that is closed when ctx ends.
func (v *visitor) dial(ctx context.Context, addr string) (net.Conn, error) {
	dial := (&tls.Dialer{Config: v.tls()}).DialContext
	if v.m.plain {
		dial = dialPlain
	}
	conn, err := dial(ctx, "tcp", addr)
	if err != nil {
		return nil, networkVerdict(err)
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	return conn, nil
}

// dialRaft completes the handshake of package tcp as the node of the credential.
func (v *visitor) dialRaft(ctx context.Context) (net.Conn, error) {
	const prefix, hello, accepted = "\xc1keyval\x02", 0, 1
	conn, err := v.dial(ctx, v.at.Raft)
	if err != nil {
		return nil, err
	}
	frame := append([]byte(prefix), hello)
	for _, id := range []string{v.m.clusterID, v.node.ID, v.at.ID} {
		frame = append(append(frame, 0, byte(len(id))), id...)
	}
	_, _ = conn.Write(frame) // the read has the better error
	reply := make([]byte, len(prefix)+1)
	if _, err := io.ReadFull(conn, reply); err != nil {
		return nil, networkVerdict(err)
	}
	if string(reply) != prefix+string(rune(accepted)) {
		return nil, fmt.Errorf("the handshake was answered with %q", reply)
	}
	return conn, nil
}

// An etcdWire makes a call of etcd's API with one request, and leaves its side of a stream open. It
// passes each response to received until the call ends.
type etcdWire func(ctx context.Context, v *visitor, method string, request proto.Message, received func(proto.Message) error) error

// describeMethod returns the descriptor of a method such as /etcdserverpb.KV/Put.
func describeMethod(method string) protoreflect.MethodDescriptor {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(method[1:], "/", ".")))
	if err != nil {
		panic(fmt.Sprint(method, ": ", err))
	}
	return d.(protoreflect.MethodDescriptor)
}

// jsonPath is empty for a method that only gRPC serves.
func jsonPath(method string) string {
	rule, _ := proto.GetExtension(describeMethod(method).Options(), annotations.E_Http).(*annotations.HttpRule)
	return rule.GetPost()
}

func overGRPC(ctx context.Context, v *visitor, method string, request proto.Message, received func(proto.Message) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	md := metadata.MD{}
	for name, values := range v.header {
		if token, isToken := strings.CutPrefix(values[0], "Bearer "); isToken { // the form that etcd's clients send
			name, values = rpctypes.TokenFieldNameGRPC, []string{token}
		}
		md.Set(name, values[0])
	}
	ctx = metadata.NewOutgoingContext(ctx, md)
	d := describeMethod(method)
	stream, err := v.grpc.NewStream(ctx, &grpc.StreamDesc{ClientStreams: d.IsStreamingClient(), ServerStreams: true}, method)
	if err == nil {
		_ = stream.SendMsg(request) // RecvMsg reports the error
	}
	for err == nil {
		response := dynamicpb.NewMessage(d.Output())
		if err = stream.RecvMsg(response); err == nil {
			if err := received(response); err != nil {
				return err
			}
		}
	}
	switch s := status.Convert(err); {
	case errors.Is(err, io.EOF):
		return nil
	case strings.Contains(s.Message(), "410 (Gone)"): // a removed node is refused before gRPC
		return refused(s.Message())
	case s.Code() == codes.Unavailable && v.certificate != nil:
		v.grpc.ResetConnectBackoff()
		return networkVerdict(err)
	default:
		return etcdVerdict(s.Code(), s.Message())
	}
}

func overJSON(ctx context.Context, v *visitor, method string, request proto.Message, received func(proto.Message) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	text := []byte(protojson.Format(request))
	body := io.Reader(bytes.NewReader(text))
	if describeMethod(method).IsStreamingClient() {
		body = unending(ctx, text)
	}
	resp, err := v.open(ctx, v.http2, http.MethodPost, jsonPath(method), nil, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	for messages := json.NewDecoder(resp.Body); ; {
		var message json.RawMessage
		if err := messages.Decode(&message); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return networkVerdict(err)
		}
		if err := receiveJSON(method, message, received); err != nil {
			return err
		}
	}
}

func overWebSocket(ctx context.Context, v *visitor, method string, request proto.Message, received func(proto.Message) error) error {
	conn, _, err := websocket.Dial(ctx, "wss://"+v.at.HTTP+jsonPath(method), &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: judging{v.http1}}, HTTPHeader: v.header,
	})
	if err != nil {
		return err
	}
	defer conn.CloseNow()                                                         //nolint:errcheck // the call is over
	_ = conn.Write(ctx, websocket.MessageText, []byte(protojson.Format(request))) // Read reports the error
	for {
		_, message, err := conn.Read(ctx)
		if websocket.CloseStatus(err) == websocket.StatusNormalClosure {
			return nil
		}
		if err != nil {
			return networkVerdict(err)
		}
		if err := receiveJSON(method, message, received); err != nil {
			return err
		}
	}
}

// receiveJSON handles a response or an error, which a stream wraps in an object.
func receiveJSON(method string, message []byte, received func(proto.Message) error) error {
	var wrapped struct{ Result, Error, Code json.RawMessage }
	if err := json.Unmarshal(message, &wrapped); err != nil {
		return err
	}
	if wrapped.Error != nil || wrapped.Code != nil {
		return etcdJSONError(message)
	}
	if wrapped.Result != nil {
		message = wrapped.Result
	}
	response := dynamicpb.NewMessage(describeMethod(method).Output())
	if err := protojson.Unmarshal(message, response); err != nil {
		return err
	}
	return received(response)
}

// etcdJSONError also decodes the problems that the node returns before a request reaches etcd's API.
func etcdJSONError(body []byte) error {
	type details struct {
		Code    codes.Code
		Message string
	}
	var p api.Problem
	if json.Unmarshal(body, &p) == nil && p.Status != 0 {
		return httpVerdict(p.Status, body)
	}
	var e struct {
		details
		Error json.RawMessage // the details in a stream, and otherwise the message again
	}
	if err := json.Unmarshal(body, &e); err != nil {
		return fmt.Errorf("%w in %.300s", err, body)
	}
	if bytes.HasPrefix(e.Error, []byte("{")) {
		if err := json.Unmarshal(e.Error, &e.details); err != nil {
			return fmt.Errorf("%w in %.300s", err, body)
		}
	}
	return etcdVerdict(e.Code, e.Message)
}

// readEvents reads a watch of Server-Sent Events until it ends.
func readEvents(body io.Reader, opened func()) error {
	lines, failed := bufio.NewScanner(body), false
	for lines.Scan() {
		if data, isData := strings.CutPrefix(lines.Text(), "data: "); isData && failed {
			var p api.Problem
			if err := json.Unmarshal([]byte(data), &p); err != nil {
				return err
			}
			return httpVerdict(p.Status, []byte(data))
		} else if isData {
			opened()
		}
		failed = failed || lines.Text() == "event: "+api.EventError
	}
	return networkVerdict(errors.Join(lines.Err(), io.EOF))
}
