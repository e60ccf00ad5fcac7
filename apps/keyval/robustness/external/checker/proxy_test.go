//go:build linux && long

package checker

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// A bug changes a message between a client and a node, or calls that node.
type bug func(proto.Message, pb.KVClient)

func oneIn(n int) bool { return rand.IntN(n) == 0 }

func noBug(proto.Message, pb.KVClient) {}

func staleRead(m proto.Message, _ pb.KVClient) {
	if r, ok := m.(*pb.RangeRequest); ok {
		r.Serializable = true
	}
}

func wrongRevision(m proto.Message, _ pb.KVClient) {
	if r, ok := m.(*pb.RangeRequest); ok && r.Revision > 2 {
		r.Revision--
	}
}

func lostEvent(m proto.Message, _ pb.KVClient) {
	if r, ok := m.(*pb.WatchResponse); ok && len(r.Events) > 1 && oneIn(10) {
		r.Events = r.Events[1:]
	}
}

func earlyProgress(m proto.Message, _ pb.KVClient) {
	if r, ok := m.(*pb.WatchResponse); ok && len(r.Events) == 0 && !r.Created && !r.Canceled {
		r.Header.Revision++
	}
}

func ignoredCondition(m proto.Message, _ pb.KVClient) {
	if r, ok := m.(*pb.TxnRequest); ok && oneIn(5) {
		r.Compare = nil
	}
}

func repeatedWrite(m proto.Message, node pb.KVClient) {
	if r, ok := m.(*pb.TxnRequest); ok && oneIn(10) {
		_, _ = node.Txn(context.Background(), r) // only its effect matters
	}
}

// proxy returns the address of a gRPC proxy with the given bug for the node at addr.
func proxy(t *testing.T, addr string, change bug) string {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	pass := func(of protoreflect.MessageDescriptor, receive, send func(any) error) error {
		kind, err := protoregistry.GlobalTypes.FindMessageByName(of.FullName())
		for err == nil {
			m := kind.New().Interface()
			if err = receive(m); err == nil {
				change(m, pb.NewKVClient(conn))
				err = send(m)
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	}
	s := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		path, _ := grpc.MethodFromServerStream(in)
		d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(path[1:], "/", ".")))
		if err != nil {
			return err
		}
		method := d.(protoreflect.MethodDescriptor)
		md, _ := metadata.FromIncomingContext(in.Context())
		out, err := conn.NewStream(metadata.NewOutgoingContext(in.Context(), md), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, path, grpc.WaitForReady(true))
		if err != nil {
			return err
		}
		go func() { _ = errors.Join(pass(method.Input(), in.RecvMsg, out.SendMsg), out.CloseSend()) }() // the other direction reports failures
		return pass(method.Output(), out.RecvMsg, in.SendMsg)
	}))
	go s.Serve(l) //nolint:errcheck // returns when the server is stopped
	t.Cleanup(s.Stop)
	return l.Addr().String()
}
