package etcdapi

import (
	"crypto/tls"
	"net/http"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// The hooks for certificates get a whole request, however a call arrives. The server's hook reads its
// path.
func TestCertificateHooksGetTheCarrier(t *testing.T) {
	n := startNodes(t, 1, func(_ *node.Node, o *httpapi.Options) {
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
	overTLS := func(perRequest bool) pb.KVClient {
		_, web := serveTLSWith(t, n.Node, n.server.HTTP, func(h http.Handler) *http.Server {
			web := httpapi.NewServer(h, httpapi.Options{})
			ConfigureHTTP2(web, func(*tls.ConnectionState) bool { return perRequest })
			return web
		})
		return pb.NewKVClient(connect(t, web, grpc.WithTransportCredentials(credentials.NewTLS(trusting(web)))))
	}
	for name, kv := range map[string]pb.KVClient{"plain text": n.KVClient, "gRPC's transport": overTLS(false), "net/http": overTLS(true)} {
		if _, err := kv.Put(t.Context(), &pb.PutRequest{Key: []byte("a")}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if status, body := doHTTP(t, n, http.MethodPost, "/v3/kv/put", `{"key":"YQ=="}`); status != http.StatusOK {
		t.Errorf("JSON: got %d %s, want 200", status, body)
	}
}
