//go:build long

package embedded

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/snapshots"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

func securedCluster(t *testing.T, flags ...string) ([]*Node, []Config) {
	t.Helper()
	token, err := authority.NewToken()
	must(t, err)
	nodes, configs := cluster(t, Config{JoinToken: token.String(), Flags: flags})
	for _, n := range nodes {
		must(t, n.Ready(t.Context()))
	}
	return nodes, configs
}

// awaitSnapshot returns once the node has a snapshot with all earlier writes.
func awaitSnapshot(t *testing.T, n *Node, dir string) {
	t.Helper()
	put(t, n, "0")
	want(t, n, "0")
	status, err := n.Client().Status(t.Context(), n.Addr())
	must(t, err)
	for end := time.Now().Add(time.Minute); time.Now().Before(end); put(t, n, "0") {
		if index, _ := snapshots.Newest(dir); index >= status.AppliedIndex { // it fails if the node replaces one just then
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
	t.Fatal("the node has taken no snapshot")
}

// The first node restarts alone, with a snapshot that lacks the user or the user's role.
func TestUserWaitsForTheNodeToCatchUp(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		knowsUser bool
		alone     time.Duration
	}{
		"new user": {false, 8 * time.Second}, // longer than a start waits for a leader
		"new role": {true, 3 * time.Second},  // longer than a refusal waits for newer rules
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes, configs := securedCluster(t, "-snapshot-threshold=1", "-snapshot-interval=20ms")
			if tt.knowsUser {
				must(t, nodes[0].Client().AddUser(t.Context(), api.NewUser{Name: "shop"}))
			}
			awaitSnapshot(t, nodes[0], configs[0].Dir)
			must(t, nodes[0].Close())
			if !tt.knowsUser {
				must(t, nodes[1].Client().AddUser(t.Context(), api.NewUser{Name: "shop"}))
			}
			must(t, nodes[1].Client().GrantRole(t.Context(), "shop", "root"))
			must(t, errors.Join(nodes[1].Close(), nodes[2].Close()))

			configs[0].User = "shop"
			n := start(t, configs[0])
			ctx, cancel := context.WithTimeout(t.Context(), tt.alone)
			defer cancel()
			var calling sync.WaitGroup
			for name, call := range map[string]func() error{
				"Put":     func() error { _, err := n.Client().Put(ctx, "k", nil); return err },
				"Get":     func() error { _, err := n.Client().Get(ctx, "k"); return err },
				"Users":   func() error { _, err := n.Client().Users(ctx); return err },
				"Compact": func() error { return n.Client().Compact(ctx, 1) },
				"AddUser": func() error { return n.Client().AddUser(ctx, api.NewUser{Name: "other"}) },
			} {
				calling.Go(func() {
					if err := call(); err == nil || errors.Is(err, client.ErrUnauthorized) || errors.Is(err, client.ErrForbidden) {
						t.Errorf("%s without a leader: got %v, want the call to wait", name, err)
					}
				})
			}
			calling.Wait()
			start(t, configs[1])
			put(t, n, "1")
		})
	}
}

func TestUserGetsTheStatusWithoutAQuorum(t *testing.T) {
	t.Parallel()
	nodes, configs := securedCluster(t)
	must(t, nodes[0].Client().AddUser(t.Context(), api.NewUser{Name: "shop"}))
	put(t, nodes[0], "1")
	want(t, nodes[0], "1")
	for _, n := range nodes {
		must(t, n.Close())
	}
	configs[0].User = "shop"
	n := start(t, configs[0])
	<-n.local.Served
	_, err := n.Client().Status(t.Context(), n.Addr())
	must(t, err)
}
