//go:build long

package program_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/client/api"
)

// A member lags if it receives no entries, but still forwards requests to the leader, as when its disk
// hangs. Here the link to its Raft port is cut, and its election timeout is too long to notice.

// lagTimeout is that timeout. After a start, the member needs as long to learn the age of its state.
const lagTimeout = 12 * time.Second

// testLaggingMember ends each credential of a user while a member lags.
func testLaggingMember(t *testing.T) {
	m := startMatrixWithLink(t)
	m.prepareLag("-heartbeat-timeout="+lagTimeout.String(), "-election-timeout="+lagTimeout.String())
	for _, e := range userEndings {
		if e.name == expiry { // which no member learns from the log
			continue
		}
		m.row(e.name, func() {
			if e.name == restoration {
				m.backup = m.admin(http.MethodGet, "/backup", nil)
			}
			a := m.newAccount(0)
			m.tryLagging(func() { e.end(a) }, a.lagHoldings(e)...)
		})
	}
	m.row("derived tokens", func() {
		holdings, end := m.derivedTokens()
		m.tryLagging(end, holdings...)
	})
}

// lagHoldings issues the password, and the credentials that e takes something from. A permission does not
// depend on the kind of credential, so the API token stands for all others that remain valid.
func (a *account) lagHoldings(e userEnding) (all []holding) {
	for i, kind := range userCredentials {
		if lost := e.losses[i].lost; i == 0 || lost == everything || lost != nothing && i == 1 {
			all = append(all, holding{credential: a.issue(kind), loss: e.losses[i]})
		}
	}
	a.m.awaitApplied()
	return all
}

var keyWrites = requestsNamed("write", "write on /stream", "etcd Put over gRPC")

// lagWrites are the places that change the cluster.
var lagWrites = append(requestsNamed(
	"write", "write on /stream", "etcd Put over gRPC", "etcd Put over JSON", "etcd Put over WebSocket",
	"join", "join as another node", "certificate for a new node",
),
	request{"POST /tokens", canEnter, func(ctx context.Context, v *visitor) error {
		err := post("/tokens", api.NewToken{})(ctx, v)
		if errors.Is(err, errRefused) && strings.Contains(err.Error(), "an API token cannot create tokens") {
			return errInapplicable
		}
		return err
	}},
	request{"POST /leases", canEnter, post("/leases", api.LeaseRequest{TTL: 1})},
	request{"POST /sessions", canEnter, post("/sessions", nil)},
	request{"login with a password", canLogIn, func(ctx context.Context, v *visitor) error {
		if v.login.Password == "" {
			return errInapplicable
		}
		return logIn(ctx, v)
	}},
	request{"write after etcd Authenticate", canLogIn | canWrite, writeAfterAuthenticate},
	request{"etcd LeaseGrant", canEtcd | canEnter, func(ctx context.Context, v *visitor) error {
		return overGRPC(ctx, v, etcdpb.Lease_LeaseGrant_FullMethodName, &etcdpb.LeaseGrantRequest{TTL: 1}, ignoreResponse)
	}},
	request{"etcd LeaseKeepAlive", canEtcd | canEnter, func(ctx context.Context, v *visitor) error {
		answered := errors.New("answered")
		err := overGRPC(ctx, v, etcdpb.Lease_LeaseKeepAlive_FullMethodName, &etcdpb.LeaseKeepAliveRequest{ID: 1}, func(proto.Message) error { return answered })
		if errors.Is(err, answered) {
			return nil
		}
		return err
	}},
)

func requestsNamed(names ...string) (all []request) {
	for _, name := range names {
		all = append(all, matrixRequests[slices.IndexFunc(matrixRequests, func(r request) bool { return r.name == name })])
	}
	return all
}

func post(path string, body any) func(context.Context, *visitor) error {
	return func(ctx context.Context, v *visitor) error {
		return v.call(ctx, v.http1, http.MethodPost, path, nil, body, nil)
	}
}

// writeAfterAuthenticate uses the token for a password, which a member may have from an earlier login.
func writeAfterAuthenticate(ctx context.Context, v *visitor) error {
	if v.login.Password == "" {
		return errInapplicable
	}
	c := v.m.newCredential("etcd token", nothing)
	if err := c.authenticate(ctx, v, v.login); err != nil {
		return err
	}
	c.prefix = v.prefix
	with := v.m.visit(c, v.at)
	defer with.close()
	return etcdPut(overGRPC)(ctx, with)
}

// whileLagging calls do while the member behind the link receives nothing.
func (m *matrix) whileLagging(do func()) {
	m.awaitFresh()
	m.lagsSince = time.Now()
	m.link.setCut(true)
	defer func() {
		m.link.setCut(false)
		m.lagsSince = time.Time{}
		m.awaitApplied()
	}()
	do()
}

// awaitFresh is awaitApplied, but also waits until the lagging member knows that its state is recent.
func (m *matrix) awaitFresh() {
	m.awaitApplied()
	await(m.t, "a fresh state at "+m.linked.ID, func() error { return m.linked.getJSON("/access?consistency=stale&max_stale=5s", new(api.Access)) })
}

// mayBeTooStale reports whether the member has lagged for so long that it may serve no client, as it
// can on a busy machine.
func (tr *trial) mayBeTooStale() bool {
	return tr.at == tr.m.linked && !tr.m.lagsSince.IsZero() && time.Since(tr.m.lagsSince) > lagTimeout*3/4
}

// tryLagging checks that no write that an ending takes away succeeds at a member that has missed it.
func (m *matrix) tryLagging(end func(), holdings ...holding) {
	m.t.Helper()
	all := m.newTrials(append(holdings, m.bystander), map[string]*node{"lagging member": m.linked})
	defer all.close()
	m.require(all.each(func(tr *trial) error {
		if tr.repeated {
			return tr.expectAt(keyWrites, tr.can.include, true)
		}
		return tr.expectAt(lagWrites, tr.can.include, true)
	}))
	m.whileLagging(func() {
		end()
		m.check(all.each((*trial).whileLagging))
	})
}

func (tr *trial) whileLagging() error {
	lost := func(needs abilities) bool { return tr.can.include(needs) && !tr.after().include(needs) }
	if tr.certificate != nil && !tr.ofClient { // the member waits until it has caught up
		return tr.noneGrantedOf(lagWrites)
	}
	return errors.Join(
		tr.expectAt(lagWrites, lost, false),
		tr.expectAt(keyWrites, tr.after().include, true),
		labeled("the exception in SECURITY.md", tr.expectAt(requestsNamed("stale read"), tr.can.include, true)),
	)
}

// expectAt expects the same outcome in the places whose needs are selected.
func (tr *trial) expectAt(places []request, selected func(needs abilities) bool, granted bool) error {
	var errs []error
	for _, r := range places {
		if r.needs&tr.m.absent == 0 && selected(r.needs) {
			errs = append(errs, labeled(r.name, expect(granted, nil, func(ctx context.Context) error {
				err := r.try(ctx, tr.kept)
				if err != nil && !errors.Is(err, errRefused) && tr.mayBeTooStale() {
					return errInapplicable
				}
				return err
			})))
		}
	}
	return errors.Join(errs...)
}

// linkEtcdMember puts a link before the peer port of n, which has etcd's flags and has yet to start.
func linkEtcdMember(n *node, scheme string) *link {
	k := startLink(n.c.t, n.Raft)
	n.flags = append(n.flags, fmt.Sprintf("--listen-peer-urls=%s://%s", scheme, n.Raft))
	n.Raft = k.addr
	return k
}

// prepareLag restarts the member behind the link with flags for a long election timeout, with which it
// could not have joined.
func (m *matrix) prepareLag(flags ...string) {
	m.makeLeader(m.voters[0])
	kill9(m.linked)
	m.linked.start(flags...)
	m.awaitApplied()
}
