//go:build long

package program_test

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
)

func dialEtcdWithTLS(t *testing.T, n *node, conf *tls.Config) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient(n.HTTP, grpc.WithTransportCredentials(credentials.NewTLS(conf)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() }) // its calls have ended
	return conn
}

// Idle watches of both APIs end when the CA of their clients is no longer trusted.
func TestClientCAIsReplaced(t *testing.T) {
	t.Parallel()
	s := newSecuredCluster(t)
	n := s.node(t)
	n.start()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	watch, err := pb.NewWatchClient(dialEtcdWithTLS(t, n, s.tls)).Watch(ctx)
	if err == nil {
		err = watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}})
	}
	if err == nil {
		_, err = watch.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+"/watch?prefix=k", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	events, err := s.http.Transport.RoundTrip(request)
	if err != nil || events.StatusCode != http.StatusOK {
		t.Fatalf("got %v, %v", events, err)
	}
	defer events.Body.Close() //nolint:errcheck // it is only read

	n.give("clients.crt", newAuthority(t).cert(t))
	if _, err := watch.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("etcd's watch: got %v, want a closed connection", err)
	}
	if _, err := io.Copy(io.Discard, events.Body); ctx.Err() != nil {
		t.Errorf("the watch over HTTP stays open: %v", err)
	}
}

func TestGRPCClientIsToldToUseCertificate(t *testing.T) {
	t.Parallel()
	s := newSecuredCluster(t)
	n := s.node(t)
	n.start()
	_, err := pb.NewKVClient(dialEtcdWithTLS(t, n, &tls.Config{RootCAs: s.tls.RootCAs})).Range(t.Context(), &pb.RangeRequest{Key: []byte("k")})
	if got := status.Convert(err); got.Code() != codes.PermissionDenied || !strings.HasPrefix(got.Message(), "this node requires a client certificate") {
		t.Errorf("got %v", err)
	}
}
