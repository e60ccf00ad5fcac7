package etcdapi

import (
	"crypto/tls"
	"net/http"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
)

// The HTTP API's hooks for certificates get a whole request, because the server's hook reads its path.
// A connection from RouteHTTP2 has no request, and its own hook.
func TestCertificateHooksGetTheCarrier(t *testing.T) {
	n := startNodes(t, 1, func(_ *node.Node, o *testOptions) {
		o.CertificateUser = func(r *http.Request) (string, bool) {
			if r.URL == nil || r.Method == "" || r.RemoteAddr == "" {
				return "", false
			}
			return "root", true
		}
	})[0]
	for _, c := range []*commandpb.Command{command.AddUser(&commandpb.User{Name: "root", Roles: []string{"root"}}), command.Enforce(true)} {
		if r, err := n.Propose(t.Context(), c); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	connectThrough := func(newServer func(*Server) *http.Server) pb.KVClient {
		_, web := serveTLSWith(t, n.Node, n.server.Config, newServer)
		return pb.NewKVClient(connectTLS(t, web))
	}
	certificateOf := func(name string, ok bool) pb.KVClient {
		return connectThrough(routed(HTTP2Routes{CertificateUser: func(*tls.ConnectionState) (string, bool) { return name, ok }}))
	}
	for name, kv := range map[string]pb.KVClient{"no hook": connectThrough(routed(HTTP2Routes{})), "refused certificate": certificateOf("root", false)} {
		_, err := kv.Put(t.Context(), &pb.PutRequest{Key: []byte("a")})
		wantError(t, name, err, rpctypes.ErrGRPCUserEmpty)
	}
	for name, kv := range map[string]pb.KVClient{
		"plain text":       n.KVClient,
		"gRPC's transport": certificateOf("root", true),
		"net/http":         connectThrough(routed(HTTP2Routes{PerRequest: func(*tls.ConnectionState) bool { return true }})),
	} {
		if _, err := kv.Put(t.Context(), &pb.PutRequest{Key: []byte("a")}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if status, body := doHTTP(t, n, http.MethodPost, "/v3/kv/put", `{"key":"YQ=="}`); status != http.StatusOK {
		t.Errorf("JSON: got %d %s, want 200", status, body)
	}
}
