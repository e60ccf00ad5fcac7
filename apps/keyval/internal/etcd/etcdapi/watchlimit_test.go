package etcdapi

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/forkbikash/keyval/core/node"
)

// A client that leaks watches, on one stream or on many, leaves some for other connections.
func TestLeakedWatchesLeaveSomeForOthers(t *testing.T) {
	n := startNodes(t, 1, func(_ *node.Node, o *testOptions) { o.Watches.Watches = 20 })[0]
	create := func(c pb.WatchClient) (cancelReason string) {
		stream, err := c.Watch(t.Context())
		if err == nil {
			err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("a")}}})
		}
		if err != nil {
			t.Fatal(err)
		}
		r, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		return r.CancelReason
	}
	for i := range 16 {
		if why := create(n); why != "" {
			t.Fatalf("watch %d: %s", i, why)
		}
	}
	if why := create(n); !strings.Contains(why, "too many watches of this client") {
		t.Errorf("beyond the share: got %q", why)
	}
	other, err := grpc.NewClient(n.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close() //nolint:errcheck // the test is over
	if why := create(pb.NewWatchClient(other)); why != "" {
		t.Errorf("another connection: %s", why)
	}
}
