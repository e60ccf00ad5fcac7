package etcdapi

import (
	"context"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// While access is enforced, a watch needs the right to its range, and ends without a word of what
// came after the right had gone.
func TestRightsOfWatches(t *testing.T) {
	n := startNodes(t, 1, withPasswords, withCertificates())[0]
	open := must[pb.Watch_WatchClient](t)(n.Watch(t.Context()))
	next := func(s pb.Watch_WatchClient) string { return toldWatch(must[*pb.WatchResponse](t)(s.Recv())) }
	create := func(s pb.Watch_WatchClient, key string) string {
		t.Helper()
		if err := s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}}); err != nil {
			t.Fatal(err)
		}
		return next(s)
	}
	got := []string{create(open, "anna")}
	addUser(t, n, "root", "secret")
	addUser(t, n, "anna", "pw")
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	_, err := open.Recv()
	wantError(t, "a stranger's stream", err, rpctypes.ErrGRPCUserEmpty)
	root, anna := as(t, n, "root", "secret"), must[pb.Watch_WatchClient](t)(n.Watch(as(t, n, "anna", "pw")))
	got = append(got, create(anna, "anna"), create(anna, "b"))
	write := func(ctx context.Context) {
		t.Helper()
		must[any](t)(n.Put(ctx, &pb.PutRequest{Key: []byte("anna")}))
	}
	write(root)
	got = append(got, next(anna))
	must[any](t)(n.RoleRevokePermission(root, &pb.AuthRoleRevokePermissionRequest{Role: "anna", Key: []byte("anna"), RangeEnd: []byte("anna\xff")}))
	write(root)
	got = append(got, strings.Replace(next(anna), "at 2", "at 3", 1)) // before or after that write
	want := []string{
		"0 at 1 created", "0 at 1 created",
		"-1 at 1 created canceled " + rpctypes.ErrGRPCPermissionDenied.Error(),
		"0 at 2, anna= 2/2 v1",
		"0 at 3 canceled " + rpctypes.ErrGRPCPermissionDenied.Error(),
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
