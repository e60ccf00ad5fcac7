//go:build linux

package process

import (
	"context"
	"net"

	"google.golang.org/grpc"
	grpccredentials "google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// etcdClient returns the dial options for a client of etcd's API.
func (c *Cluster) etcdClient(string) []grpc.DialOption {
	options := []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		return c.dialer().DialContext(ctx, "tcp", addr)
	})}
	if !c.opts.Secured {
		return append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))
	}
	return append(options, grpc.WithTransportCredentials(grpccredentials.NewTLS(c.secured.trust)), grpc.WithPerRPCCredentials(token(c.secured.root.Secret)))
}

// token is sent with each call, as etcd's clients do.
type token string

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (t token) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"token": string(t)}, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (token) RequireTransportSecurity() bool { return true }
