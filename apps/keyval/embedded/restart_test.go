//go:build long

package embedded

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

func securedCluster(t *testing.T) ([]*Node, []Config) {
	t.Helper()
	token, err := authority.NewToken()
	must(t, err)
	nodes, configs := cluster(t, Config{JoinToken: token.String()})
	for _, n := range nodes {
		must(t, n.Ready(t.Context()))
	}
	return nodes, configs
}

// The first node restarts alone, with a log that lacks the user or the user's role.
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
			nodes, configs := securedCluster(t)
			if tt.knowsUser {
				must(t, nodes[0].Client().AddUser(t.Context(), api.NewUser{Name: "shop"}))
				put(t, nodes[0], "0")
				want(t, nodes[0], "0")
			}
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
			if _, err := n.Client().Users(ctx); err == nil || errors.Is(err, client.ErrUnauthorized) || errors.Is(err, client.ErrForbidden) {
				t.Errorf("without a leader: got %v, want the call to wait", err)
			}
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
