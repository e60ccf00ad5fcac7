//go:build long

package program_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/client/api"
)

// These rows check that what ends access in etcd also ends it in keyval's own API.

// adminEtcd makes a call of etcd's API as root.
func (m *matrix) adminEtcd(method string, request proto.Message) {
	m.t.Helper()
	m.admin(http.MethodPost, jsonPath(method), protojson.Format(request))
}

func setEtcdPassword(password string) func(*account) {
	return func(a *account) {
		a.m.adminEtcd(etcdpb.Auth_UserChangePassword_FullMethodName, &etcdpb.AuthUserChangePasswordRequest{Name: a.name, Password: password})
	}
}

// tokenFrom creates an API token for the user of a with another credential.
func (a *account) tokenFrom(parent *credential) *credential {
	c := a.m.newCredential("token from the "+parent.name, secretAbilities)
	c.prefix = a.name + "/"
	v := a.m.visit(parent, a.m.linkedOrFollower()) // the leader must learn the parent from another member
	defer v.close()
	var made api.Token
	a.m.require(expect(true, nil, func(ctx context.Context) error {
		return v.call(ctx, v.http1, http.MethodPost, "/tokens", nil, api.NewToken{User: a.name}, &made)
	}))
	c.setToken(made.Secret)
	return c
}

func (m *matrix) linkedOrFollower() *node {
	if m.linked != nil {
		return m.linked
	}
	return m.follower()
}

// derivedTokens returns tokens of various descent, and changes passwords through etcd's API.
func (m *matrix) derivedTokens() (all []holding, end func()) {
	a, other, admin := m.newAccount(0), m.newAccount(0), m.newAccount(0)
	m.admin(http.MethodPut, "/users/"+admin.name+"/roles/root", nil)
	add := func(c *credential, l loss) {
		all = append(all, holding{credential: c, loss: l, requestsOnly: len(all) > 0})
	}
	session := a.issue(userCredentials[3])
	add(a.tokenFrom(session), ends)
	add(a.tokenFrom(a.issue(userCredentials[5])), ends)

	adminPassword := admin.issue(userCredentials[0])
	adminPassword.name = "password of an administrator"
	add(other.tokenFrom(adminPassword), ends)
	add(other.tokenFrom(admin.tokenFrom(adminPassword)), ends)

	var made api.Token
	m.require(json.Unmarshal([]byte(m.admin(http.MethodPost, "/tokens", api.NewToken{User: a.name})), &made))
	given := m.newCredential("token that root gave", secretAbilities)
	given.prefix = a.name + "/"
	given.setToken(made.Secret)
	add(given, stays)

	// The thief logs out, and changes the password where that revokes no token.
	m.admin(http.MethodDelete, "/tokens/"+session.tokenID, nil)
	setPassword("the thief's")(a)
	m.awaitApplied()
	return all, func() {
		setEtcdPassword("another")(a)
		setEtcdPassword("another")(admin)
	}
}

// tryNoPassword sets a password for a user who was added without one.
func (m *matrix) tryNoPassword() {
	a := m.newAccount(0)
	onAccount(http.MethodDelete, "/users/%s")(a)
	m.adminEtcd(etcdpb.Auth_UserAdd_FullMethodName, &etcdpb.AuthUserAddRequest{Name: a.name, Options: &authpb.UserAddOptions{NoPassword: true}})
	onAccount(http.MethodPut, userRole)(a)
	setEtcdPassword(matrixPassword)(a)
	m.awaitApplied()
	password := a.issue(userCredential{name: "password of a user without one", issue: (*account).issuePassword})
	at := m.leaderAndFollower()
	at["lagging member"] = m.linked
	all := m.newTrials([]holding{{credential: password}}, at)
	defer all.close()
	places := requestsNamed("etcd Authenticate", "write")
	anywhere := func(abilities) bool { return true }
	m.whileLagging(func() {
		setEtcdPassword(matrixPassword)(a)
		m.check(all.each(func(tr *trial) error { return tr.expectAt(places, anywhere, false) }))
	})

	setPassword(matrixPassword)(a) // keyval's own API gives it one
	m.awaitApplied()
	m.check(all.each(func(tr *trial) error { return tr.expectAt(places, anywhere, true) }))
}

// pastRead returns a place that is granted if its response reveals the value "first-secret".
func pastRead(name, path string) request {
	return request{name, canRead, func(ctx context.Context, v *visitor) error {
		var body json.RawMessage
		err := v.call(ctx, v.http1, http.MethodGet, path, nil, nil, &body)
		if p, _ := errors.AsType[problemError](err); p.code == "compacted" || err == nil && !strings.Contains(string(body), "first-secret") {
			return refused("the value is not shown")
		}
		return err
	}}
}

// tryCompaction checks that only root can get a value that was replaced before a compaction.
func (m *matrix) tryCompaction() {
	a := m.newAccount(0)
	key := a.name + "/a"
	put := func(value string) uint64 {
		var written struct{ Revision uint64 }
		m.require(json.Unmarshal([]byte(m.admin(http.MethodPut, "/key/"+key, value)), &written))
		return written.Revision
	}
	// The compaction must hide the first revision without discarding it, so no other revision may lie between
	// the two. The locks of earlier rows expire at about this time.
	var then, now uint64
	for now != then+1 {
		then, now = put(`"first-secret"`), put(`"harmless"`)
	}
	reads := []request{
		pastRead("/history of a prefix", "/history?prefix="+a.name+"/"),
		pastRead("/history of a key", "/history?key="+key),
		pastRead("/diff", fmt.Sprintf("/diff?key=%s&since_revision=%d", key, then)),
		pastRead("key at a revision", fmt.Sprintf("/key/%s?at_revision=%d", key, then)),
		pastRead("keys at a revision", fmt.Sprintf("/keys?prefix=%s/&at_revision=%d", a.name, then)),
		pastRead("key in the recent history", fmt.Sprintf("/key/%s?rev=%d", key, then)),
		pastRead("listing in progress", fmt.Sprintf("/keys?prefix=%s/&rev=%d&limit=1", a.name, then)), // which keeps the revision
	}
	revert := []request{{"revert", canWrite, post("/revert?key="+key, api.RevertRequest{ToRevision: &then})}}
	dryRun := []request{{"dry run of a revert", canWrite, post("/revert?key="+key, api.RevertRequest{ToRevision: &then, DryRun: true})}}
	later := []request{
		{"key at the compaction", canRead, plainGet(fmt.Sprintf("/key/%s?at_revision=%d", key, now))},
		{"revert to the compaction", canWrite, post("/revert?key="+key, api.RevertRequest{ToRevision: &now})},
	}

	admin := m.newAccount(0)
	m.admin(http.MethodPut, "/users/"+admin.name+"/roles/root", nil)
	m.admin(http.MethodPost, "/roles/"+a.name+"/grant", api.Grant{Right: "settings"})
	user, root := []holding{{credential: a.issue(userCredentials[1])}}, []holding{{credential: admin.issue(userCredentials[5])}}
	m.awaitApplied()
	current, lagging := m.newTrials(user, m.leaderAndFollower()), m.newTrials(user, map[string]*node{"lagging member": m.linked})
	everywhere, ofRoot := slices.Concat(current, lagging), m.newTrials(root, m.leaderAndFollower())
	defer append(ofRoot, everywhere...).close()
	expectAll := func(all trials, granted bool, places ...[]request) {
		m.t.Helper()
		for _, some := range places {
			m.check(all.each(func(tr *trial) error { return tr.expectAt(some, tr.can.include, granted) }))
		}
	}

	expectAll(everywhere, true, reads, dryRun)
	m.whileLagging(func() {
		m.adminEtcd(etcdpb.KV_Compact_FullMethodName, &etcdpb.CompactionRequest{Revision: int64(now) + 1})
		expectAll(lagging, false, revert)
		expectAll(lagging, true, reads) // the exception in SECURITY.md
	})
	turnOff := []request{{"turning the setting off", canEnter, func(ctx context.Context, v *visitor) error {
		return v.call(ctx, v.http1, http.MethodPatch, "/settings", nil, api.Settings{HideCompacted: new(uint64(0))}, nil)
	}}}
	expectAll(everywhere, false, turnOff, reads, dryRun, revert)
	expectAll(everywhere, true, later)
	expectAll(ofRoot, true, reads, dryRun, turnOff)
	m.awaitApplied()
	expectAll(everywhere, true, reads, dryRun)
}
