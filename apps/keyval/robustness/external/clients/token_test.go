//go:build long

package clients

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/metadata"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// A token expires without use at every member. The Go client then logs in again, and its watch continues.
func TestAuthTokenTTL(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	t.Run("keyval", func(t *testing.T) { testAuthTokenTTL(t, keyval()) })
	t.Run("etcd", func(t *testing.T) { testAuthTokenTTL(t, harness.NeedEtcd(t)) })
}

func testAuthTokenTTL(t *testing.T, program string) {
	t.Parallel()
	const idle = 5 * time.Second // both add up to a second to the TTL
	c := configure(t, 3, nil, []string{program}, "--auth-token-ttl=2")
	c.start(t)
	c.put(t, "key", "first")
	_, errUser := c.UserAdd(t.Context(), "root", "secret")
	_, errRole := c.UserGrantRole(t.Context(), "root", "root")
	_, errEnable := c.AuthEnable(t.Context())
	if err := errors.Join(errUser, errRole, errEnable); err != nil {
		t.Fatal(err)
	}
	read := func(ctx context.Context, at *harness.Member, token string) error {
		_, err := pb.NewKVClient(at.Conn).Range(metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token), &pb.RangeRequest{Key: []byte("key")})
		return rpctypes.Error(err)
	}
	var token string
	await(t, "a token that all members accept", func(ctx context.Context) error {
		login, err := c.Authenticate(ctx, "root", "secret")
		if err != nil {
			return err
		}
		token = login.Token
		return errors.Join(read(ctx, c.nodes[0], token), read(ctx, c.nodes[1], token), read(ctx, c.nodes[2], token))
	})
	wantExpired := func(when string) {
		t.Helper()
		for _, m := range c.nodes {
			await(t, "the token is refused "+when, func(ctx context.Context) error {
				switch err := read(ctx, m, token); {
				case err == nil:
					return harness.Final(errors.New("it was accepted"))
				case !errors.Is(err, rpctypes.ErrInvalidAuthToken):
					return err
				}
				return nil
			})
		}
	}

	client, err := clientv3.New(clientv3.Config{Endpoints: c.nodes.Endpoints(), Username: "root", Password: "secret", Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close() //nolint:errcheck // the test is over
	changes := client.Watch(t.Context(), "key")
	time.Sleep(idle)
	wantExpired("without use")
	if _, err := client.Put(t.Context(), "key", "second"); err != nil {
		t.Fatalf("the client has not logged in again: %v", err)
	}
	if got := <-changes; len(got.Events) != 1 {
		t.Errorf("the watch got %v, %v, want the write", got.Events, got.Err())
	}

	for _, m := range c.nodes { // one of them leads
		m.Kill()
		m.Start(t)
		await(t, "a write after a restart", func(ctx context.Context) error {
			_, err := client.Put(ctx, "key", "third")
			return err
		})
	}
	if program == keyval() { // etcd revives the tokens in the log that it replays
		wantExpired("after restarts")
	}
}
