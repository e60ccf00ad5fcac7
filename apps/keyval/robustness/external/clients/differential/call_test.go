//go:build long

package differential

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// call is a request to a method of etcd's API.
type call struct {
	method  protoreflect.MethodDescriptor
	request proto.Message
}

// callOf returns a call of a method such as KV.Put.
func callOf(method string, request proto.Message) call {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName("etcdserverpb." + method))
	if err != nil {
		panic(err)
	}
	return call{d.(protoreflect.MethodDescriptor), request}
}

func (c call) name() string { return strings.TrimPrefix(string(c.method.FullName()), "etcdserverpb.") }

// path returns the method's path in the JSON gateway, or "" if it has none.
func (c call) path() string {
	rule, _ := proto.GetExtension(c.method.Options(), annotations.E_Http).(*annotations.HttpRule)
	return rule.GetPost()
}

func (c call) newAnswer() proto.Message {
	t, err := protoregistry.GlobalTypes.FindMessageByName(c.method.Output().FullName())
	if err != nil {
		panic(err)
	}
	return t.New().Interface()
}

// answer is a node's response or error. The messages of a stream are merged into one.
type answer struct {
	proto.Message
	err error
}

// revision returns the revision in the answer's header, or 0 if there is none.
func (a answer) revision() int64 {
	if m, ok := a.Message.(interface{ GetHeader() *pb.ResponseHeader }); ok && a.err == nil {
		return m.GetHeader().GetRevision()
	}
	return 0
}

// sender says how a call is sent.
type sender struct {
	json  bool
	token string // a user's token; may be empty
}

// do calls a method of the node.
func (n *node) do(ctx context.Context, c call, as sender) answer {
	var m proto.Message
	var err error
	switch {
	case as.json:
		m, err = n.doJSON(ctx, c, as.token)
	case as.token != "":
		m, err = n.doGRPC(metadata.AppendToOutgoingContext(ctx, "token", as.token), c)
	default:
		m, err = n.doGRPC(ctx, c)
	}
	return answer{m, err}
}

func (n *node) doGRPC(ctx context.Context, c call) (proto.Message, error) {
	path := fmt.Sprintf("/%s/%s", c.method.Parent().FullName(), c.method.Name())
	all := c.newAnswer()
	if !c.method.IsStreamingServer() {
		return all, n.Conn.Invoke(ctx, path, c.request, all)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := n.Conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: c.method.IsStreamingClient()}, path)
	if err != nil {
		return nil, err
	}
	if err := stream.SendMsg(c.request); err != nil && !errors.Is(err, io.EOF) { // RecvMsg reports the error
		return nil, err
	}
	if err := stream.CloseSend(); err != nil {
		return nil, err
	}
	for {
		part := c.newAnswer()
		switch err := stream.RecvMsg(part); {
		case errors.Is(err, io.EOF):
			return all, nil
		case err != nil:
			return nil, err
		}
		proto.Merge(all, part)
	}
}

// isRefusal reports whether an error is about the request, and not about the state of the cluster.
func isRefusal(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return false
	case codes.ResourceExhausted:
		return !strings.Contains(err.Error(), "too many requests")
	}
	return true
}
