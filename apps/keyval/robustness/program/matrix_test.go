//go:build long

package program_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

// TestAccessMatrix tries every credential, with every way to lose it, in every place, at the leader
// and at a follower of a secured cluster of three:
//
//	matrix_test.go             the credentials of users, and what ends them
//	matrixnodes_test.go        the same for nodes
//	matrixoutages_test.go      restarts and partitions
//	matrixlag_test.go          a member that lags behind an ending
//	matrixpeerport_test.go     clusters with etcd's flags, and one CA or no TLS
//	matrixetcd_test.go         etcd's password changes and compactions
//	matrixcertificates_test.go certificates that expire or lose their CA
//	matrixplaces_test.go       the places, and what each needs
//	matrixroutes_test.go       all routes, and the proof that the tables are complete
//	matrixcells_test.go        how a cell is judged
//	matrixsetup_test.go        the cluster, and how credentials are issued
//	matrixclient_test.go       the protocols
//
// The rows of a cluster run one after the other, so that no change is noticed because of another.
// The clusters mostly wait, so they run at the same time and count as one parallel test.
func TestAccessMatrix(t *testing.T) {
	t.Parallel()
	var running sync.WaitGroup
	for name, test := range map[string]func(*testing.T){
		"users": testUserEndings, "nodes": testNodeEndings, "node off": testNodeOff, "partition": testPartition,
		"without TLS": testWithoutTLS, "one CA": testOneAuthority, "lagging member": testLaggingMember,
	} {
		running.Go(func() { t.Run(name, test) })
	}
	running.Wait()
}

// A userCredential is a kind of credential that derives from a user.
type userCredential struct {
	name   string
	can    abilities
	kind   commandpb.Token_Kind // of the underlying token
	scheme string               // in /openapi.json
	issue  func(a *account, c *credential)
}

const (
	userAbilities    = canStatus | canEnter | canRead | canWrite | canJoin | canAdmit
	secretAbilities  = userAbilities | canEtcd | canLogIn
	joiningAbilities = canStatus | canJoin
)

var userCredentials = [...]userCredential{
	{"password", secretAbilities, commandpb.Token_KIND_UNSPECIFIED, "password", (*account).issuePassword},
	{"API token", secretAbilities, commandpb.Token_KIND_PROGRAM, "token", (*account).issueAPIToken},
	{"API token in a cookie", userAbilities, commandpb.Token_KIND_PROGRAM, "", (*account).issueTokenCookie},
	{"session", secretAbilities, commandpb.Token_KIND_LOGIN, "token", (*account).issueSession},
	{"session in a cookie", userAbilities, commandpb.Token_KIND_LOGIN, "", (*account).issueSessionCookie},
	{"etcd token", secretAbilities, commandpb.Token_KIND_LOGIN, "token", (*account).issueEtcdToken},
	{"join token", canEnroll, commandpb.Token_KIND_JOIN, "token", (*account).issueJoinToken},
	{"join certificate", joiningAbilities, commandpb.Token_KIND_JOIN, "", (*account).issueJoinCertificate},
}

// A loss is the access that an ending takes from a credential.
type loss struct {
	lost              abilities
	exceptEtcdStreams bool // etcd's clients do not log in again while a stream is open
	anyReason         bool // streams may end with an error other than a refusal
}

var (
	stays   = loss{}
	ends    = loss{lost: everything}
	lapses  = loss{lost: everything, exceptEtcdStreams: true}
	noKeys  = loss{lost: canRead | canWrite}
	noReads = loss{lost: canRead}
	noJoins = loss{lost: canJoin | canAdmit}
	noRole  = loss{lost: noKeys.lost | noJoins.lost}
	// Watches may first fail because their history is gone.
	replaced = loss{lost: everything, anyReason: true}
)

// A userEnding is a way for a user to lose credentials.
type userEnding struct {
	name    string
	command string // the field of Command or ChangeAccess that causes it; empty for none
	end     func(*account)
	undo    func(*account) // reverses end, which must not revive a token
	losses  [len(userCredentials)]loss
}

// The columns are userCredentials: password, API token, the same in a cookie, session, the same in
// a cookie, etcd token, join token, join certificate.
var userEndings = []userEnding{
	{
		"token revoked", "revoke_tokens", (*account).revokeTokens, nil,
		[...]loss{stays, ends, ends, ends, ends, ends, ends, ends},
	},
	{
		"logout", "revoke_tokens", (*account).logOut, nil,
		[...]loss{stays, stays, stays, ends, ends, ends, stays, stays},
	},
	{
		expiry, "", (*account).awaitExpiry, nil, // etcd's API has no field for the lifetime
		[...]loss{stays, ends, ends, lapses, ends, stays, ends, ends},
	},
	{
		"too many logins", "add_token", (*account).crowdOutLogins, nil,
		[...]loss{stays, stays, stays, lapses, ends, lapses, stays, stays},
	},
	{
		"password changed", "set_password", setPassword("another"), setPassword(matrixPassword),
		[...]loss{ends, stays, stays, ends, ends, ends, stays, stays},
	},
	{
		"password changed through etcd's API", "set_password", setEtcdPassword("another"), setEtcdPassword(matrixPassword),
		[...]loss{ends, ends, ends, ends, ends, ends, ends, ends}, // all derive from the password
	},
	{
		"user deleted", "delete_user", onAccount(http.MethodDelete, "/users/%s"), (*account).addUser,
		[...]loss{ends, ends, ends, ends, ends, ends, ends, ends},
	},
	{
		"role revoked", "revoke_role", onAccount(http.MethodDelete, userRole), onAccount(http.MethodPut, userRole),
		[...]loss{noRole, noRole, noRole, noRole, noRole, noRole, ends, ends},
	},
	{
		"role deleted", "delete_role", onAccount(http.MethodDelete, "/roles/%s"), (*account).addRoleAgain,
		[...]loss{noRole, noRole, noRole, noRole, noRole, noRole, ends, ends},
	},
	{
		"right revoked", "revoke", changeRight("revoke"), changeRight("grant"),
		[...]loss{noJoins, noJoins, noJoins, noJoins, noJoins, noJoins, ends, ends},
	},
	{
		"permission revoked", "revoke", changePermission("revoke", api.AccessReadWrite), nil,
		[...]loss{noKeys, noKeys, noKeys, noKeys, noKeys, noKeys, stays, stays},
	},
	{
		"permission narrowed", "grant", changePermission("grant", api.AccessWrite), nil,
		[...]loss{noReads, noReads, noReads, noReads, noReads, noReads, stays, stays},
	},
	{
		restoration, "restore_backup", (*account).restoreEarlierUsers, nil,
		[...]loss{replaced, replaced, replaced, replaced, replaced, replaced, replaced, replaced},
	},
}

// These rows need preparation.
const (
	expiry      = "expiry"
	restoration = "backup restored"
)

func testUserEndings(t *testing.T) {
	m := startMatrix(t)
	m.row("routes are complete", m.checkRoutesComplete)
	m.row("never valid", m.tryInvalidUsers)
	m.row("access enforced", m.tryEnforcement)
	for _, e := range userEndings {
		m.row(e.name, func() { m.tryUserEnding(e) })
	}
	m.row("derived tokens", func() {
		holdings, end := m.derivedTokens()
		m.try(end, holdings...)
	})
}

func (m *matrix) tryUserEnding(e userEnding) {
	bystander := m.bystander
	var ttl time.Duration
	switch e.name {
	case expiry:
		ttl = 3 * time.Second
	case restoration:
		m.backup = m.admin(http.MethodGet, "/backup", nil)
		bystander.requestsOnly = true // a restore ends all watches
	}
	for {
		a := m.newAccount(ttl)
		all := m.newTrials(append(a.holdings(e.losses), bystander), m.leaderAndFollower())
		defer all.close()
		err := all.each((*trial).before)
		if took := time.Since(a.created); ttl > 0 && took > ttl { // too slow to use the tokens in time
			ttl = 2 * took.Round(time.Second)
			continue
		}
		m.require(err)
		m.endAndCheck(all, func() { e.end(a) })
		if e.undo != nil {
			e.undo(a)
			m.awaitApplied()
			m.check(labeled("after it was undone", all.each(staysEnded)))
		}
		return
	}
}

// staysEnded checks only tokens, because a password becomes valid again when it is set again.
func staysEnded(tr *trial) error {
	if tr.after() != nothing || tr.login.Password != "" {
		return nil
	}
	return tr.expectRequests(tr.kept, nothing, nil)
}

// tryInvalidUsers tries the credentials that grant no access.
func (m *matrix) tryInvalidUsers() {
	a := m.newAccount(0)
	cookie := a.issue(userCredential{name: "cookie without its key", issue: (*account).issueSessionCookie})
	key := a.issue(userCredential{name: "key without its cookie", issue: (*account).issueSessionCookie})
	cookie.header.Del(api.HeaderLoginKey)
	key.header.Del("Cookie")
	m.awaitApplied()
	m.try(func() {}, holding{credential: cookie}, holding{credential: key})
}

// tryEnforcement checks that a client without credentials loses access when enforcement begins.
func (m *matrix) tryEnforcement() {
	enforce := func(on bool) { m.admin(http.MethodPatch, "/access", api.Access{Enforced: on}) }
	anonymous := m.newCredential("no credential", userAbilities|canEtcd|canPeer)
	enforce(false)
	m.awaitApplied()
	all := m.newTrials([]holding{{credential: anonymous, loss: ends}}, m.leaderAndFollower())
	defer all.close()
	err := all.each((*trial).before)
	m.endAndCheck(all, func() { enforce(true) })
	m.check(err)
}

const userRole = "/users/%[1]s/roles/%[1]s"

func onAccount(method, format string) func(*account) {
	return func(a *account) { a.m.admin(method, fmt.Sprintf(format, a.name), nil) }
}

func setPassword(password string) func(*account) {
	return func(a *account) {
		a.m.admin(http.MethodPut, "/users/"+a.name+"/password", api.Password{Password: password})
	}
}

func changeRight(verb string) func(*account) {
	return func(a *account) { a.m.admin(http.MethodPost, "/roles/"+a.name+"/"+verb, api.Grant{Right: "members"}) }
}

func changePermission(verb, access string) func(*account) {
	return func(a *account) {
		a.m.admin(http.MethodPost, "/roles/"+a.name+"/"+verb, map[string]any{"permission": a.permission(access)})
	}
}

func (a *account) addRoleAgain() {
	a.addRole()
	onAccount(http.MethodPut, userRole)(a)
}

func (a *account) revokeTokens() {
	for _, c := range a.issued {
		if c.tokenID != "" {
			a.m.admin(http.MethodDelete, "/tokens/"+c.tokenID, nil)
		}
	}
}

// logOut logs out with every credential that supports it. For an API token, that only deletes the
// browser's cookie.
func (a *account) logOut() {
	for _, c := range a.issued {
		if c.can.include(canEnter) {
			a.m.use(c, func(v *visitor) error {
				return except("no_login", v.call(a.m.t.Context(), v.http1, http.MethodDelete, "/login", nil, nil, nil))
			})
		}
	}
}

func (a *account) awaitExpiry() { time.Sleep(time.Until(a.expires)) }

func (a *account) crowdOutLogins() {
	const maxLogins = 100
	a.m.use(a.issued[0], func(v *visitor) error {
		for range maxLogins {
			if err := logIn(a.m.t.Context(), v); err != nil {
				return err
			}
		}
		return nil
	})
}

func (a *account) restoreEarlierUsers() {
	a.m.admin(http.MethodPut, "/restore/1?offset=0", a.m.backup)
	a.m.admin(http.MethodPost, "/restore/1", api.RestoreRequest{Size: uint64(len(a.m.backup)), Access: true})
}
