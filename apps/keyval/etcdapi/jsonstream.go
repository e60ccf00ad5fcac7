package etcdapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/httpapi"
)

const (
	// mostStreamed bounds one message of a client on a stream.
	mostStreamed = 256 << 10
	// unreadFor is how long a client may leave an answer unread until it is cut off.
	unreadFor = 10 * time.Second
)

// jsonStream is a stream of messages in both directions, as JSON. It implements grpc.ServerStream.
type jsonStream struct {
	noMetadata
	ctx     context.Context
	cancel  context.CancelFunc
	request *http.Request
	call    *jsonCall
	w       http.ResponseWriter
	control *http.ResponseController
	begun   bool // something was sent

	reading sync.Mutex
	body    *io.LimitedReader
	from    *json.Decoder
	over    bool        // nothing may be read any more
	leaving func() bool // ends the wait for the client to leave; nil before that has begun
}

var _ grpc.ServerStream = (*jsonStream)(nil)

func (s *Server) serveJSONStream(w http.ResponseWriter, r *http.Request, c *jsonCall) {
	stream := &jsonStream{request: r, call: c, w: w, control: http.NewResponseController(w), body: &io.LimitedReader{R: r.Body}}
	stream.ctx, stream.cancel = context.WithCancel(calledBy(r))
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
	return s.stream(c.by, on, info, c.stream.Handler)
}

// end waits until nobody reads the body, which net/http is to have back.
func (j *jsonStream) end() {
	_ = j.control.SetWriteDeadline(time.Now().Add(unreadFor)) // for the end of the response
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

// RecvMsg implements grpc.ServerStream. The error is [io.EOF] once there is nothing more.
func (j *jsonStream) RecvMsg(m any) error {
	j.reading.Lock()
	defer j.reading.Unlock()
	if j.over {
		return io.EOF
	}
	j.body.N = mostStreamed
	if !j.from.More() {
		if j.leaving == nil {
			j.leaving = httpapi.AfterLeave(j.request, j.cancel)
		}
		return io.EOF
	}
	return decodeJSON(j.from, m)
}

// SendMsg implements grpc.ServerStream.
func (j *jsonStream) SendMsg(m any) error {
	answer, err := j.call.message(m)
	if err != nil {
		return err
	}
	return j.send("result", answer)
}

// message returns an answer of the call, which its handler may have encoded already.
func (c *jsonCall) message(m any) (proto.Message, error) {
	if answer, is := m.(proto.Message); is {
		return answer, nil
	}
	answer := c.answer.New().Interface()
	return answer, m.(interface{ into(proto.Message) error }).into(answer)
}

// wrapJSON returns an object whose only field has text as its value, with room for a newline after it.
func wrapJSON(field string, text []byte) []byte {
	object := bytes.NewBuffer(make([]byte, 0, len(text)+len(field)+8))
	object.WriteString(`{"` + field + `":`)
	object.Write(text)
	object.WriteString("}")
	return object.Bytes()
}

func (j *jsonStream) send(as string, m proto.Message) error {
	text, err := encodeJSON(m)
	if err != nil {
		return err
	}
	if !j.begun {
		j.begun = true
		j.w.Header()["Content-Type"] = typeJSON
	}
	_ = j.control.SetWriteDeadline(time.Now().Add(unreadFor))
	if _, err := j.w.Write(append(wrapJSON(as, text), '\n')); err != nil {
		return err
	}
	if err := j.control.Flush(); err != nil {
		return err
	}
	_ = j.control.SetWriteDeadline(time.Time{}) // HTTP/2 would reset the idle stream when it passes
	return nil
}

// fail ends the stream with an error, of which the status tells if nothing else was sent.
func (j *jsonStream) fail(err error) {
	if errors.Is(j.ctx.Err(), context.Canceled) {
		return // nobody reads it
	}
	if !j.begun {
		j.begun = true
		j.w.Header()["Content-Type"] = typeJSON
		j.w.WriteHeader(httpStatus(err))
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
