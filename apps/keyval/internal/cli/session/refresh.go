package session

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/logins"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// refreshTimeout limits each of the two steps that refreshing a login adds to a command.
const refreshTimeout = time.Second

// refreshLogin updates the endpoints of the saved login from the cluster's members, so that the
// login outlives the nodes that existed when it was made. If retry is set, it also tries the members
// that timed out before. It ignores failures, and a cluster that own does not accept.
func (s *Session) refreshLogin(ctx context.Context, retry bool, own func(clusterID string) bool) {
	if s.Login == nil || s.Login.ClusterID == "" {
		return
	}
	cluster := firstMembers(ctx, s.Client, len(s.Endpoints))
	if cluster.Leader == "" || !own(cluster.ClusterID) { // without a leader, the list may be old
		return
	}
	soon, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	l := WithMembers(soon, s.Client, *s.Login, cluster, retry)
	if l.ClusterID != s.Login.ClusterID || !slices.Equal(l.Endpoints, s.Login.Endpoints) || !slices.Equal(l.Members, s.Login.Members) {
		_ = logins.Refresh(s.LoginFile, l)
	}
}

// firstMembers returns the members from the first of c's n endpoints to respond, or the zero value. A
// machine that is powered off lets a request wait, so it sends further ones, which take turns among
// the endpoints.
func firstMembers(ctx context.Context, c *client.Client, n int) api.Cluster {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	answers := make(chan api.Cluster, n)
	for range n {
		go func() {
			cluster, _ := c.Members(ctx) // a failure leaves the zero value
			answers <- cluster
		}()
		select {
		case cluster := <-answers:
			return cluster
		case <-time.After(refreshTimeout / 10):
		}
	}
	return <-answers
}

// describes reports whether l is the login for a cluster that has accepted it at the given endpoints.
// keyval recover changes a cluster's id, but not its CA. At other endpoints, that may be a copy.
func describes(l client.Login, clusterID string, endpoints []string) bool {
	return clusterID == l.ClusterID || l.Authority != "" && overlap(endpoints, l.Endpoints)
}

// WithMembers returns l with the members that are reachable from here, and without former members.
func WithMembers(ctx context.Context, c *client.Client, l client.Login, cluster api.Cluster, retry bool) client.Login {
	var members, untried []string
	for _, m := range SortedMembers(cluster.Members) {
		if u := MemberURL(cluster, m); strings.HasPrefix(u, "https://") {
			members = append(members, u)
			if !slices.Contains(l.Endpoints, u) && (retry || !slices.Contains(l.Members, u)) {
				untried = append(untried, u)
			}
		}
	}
	former := Without(l.Members, members)
	l.ClusterID, l.Endpoints, l.Members = cluster.ClusterID, slices.Clone(l.Endpoints), members
	answers, errs := AskAll(ctx, c, untried)
	for i, u := range untried {
		switch {
		case errs[i] == nil && answers[i].ClusterID == l.ClusterID:
			l.Endpoints = append(l.Endpoints, u)
		case !isTimeout(errs[i]): // it may be starting, and trying again delays no command
			l.Members = Without(l.Members, []string{u})
		}
	}
	// Without the cluster's own CA, only its endpoints match a login to -endpoints, which may still
	// name a former member.
	if left := Without(l.Endpoints, former); l.Authority != "" && len(left) > 0 {
		l.Endpoints = left
	}
	return l
}

func isTimeout(err error) bool {
	network, ok := errors.AsType[net.Error](err)
	return ok && network.Timeout()
}
