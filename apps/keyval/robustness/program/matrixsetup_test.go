//go:build long

package program_test

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// matrixTimings avoid elections on a busy machine, and still replace a member within seconds.
var matrixTimings = []string{"-heartbeat-timeout=2s", "-election-timeout=2s"}

const matrixPassword = "correct horse"

// A matrix is a secured cluster of three that rows share.
type matrix struct {
	*ownCluster
	voters    []*node // the three voters
	clusterID string
	founder   nodecert.Node
	vacant    string        // an address on which nothing listens
	spareKey  crypto.Signer // belongs to no certificate
	bystander holding       // a user's credential, which no row ends
	accounts  int
	backup    string
	tried     map[string]bool // credentials that were tried in every place
	swept     map[string]bool // credentials that were tried at every route

	// For a cluster in which a member can be cut off.
	linked    *node
	link      *link     // to its Raft port
	lagsSince time.Time // zero unless it lags

	// For a cluster without a CA of its own.
	absent    abilities        // the places that need one of these are not tried
	plain     bool             // it has no TLS
	anyClient *tls.Certificate // presented with credentials that have no certificate
}

func startMatrix(t *testing.T, flags ...string) *matrix {
	return newMatrix(startOwn(t, 3, append(flags, matrixTimings...)...))
}

func newMatrix(o *ownCluster) *matrix {
	m := &matrix{ownCluster: o, voters: slices.Clone(o.nodes), vacant: freeAddr(o.t)}
	m.spareKey, m.tried, m.swept = m.newKey(), map[string]bool{}, map[string]bool{}
	members := o.members(o.nodes...)
	m.clusterID = members.ClusterID
	incarnation, err := strconv.ParseUint(members.Members[0].Incarnation, 16, 64)
	m.require(err)
	m.founder = nodecert.Node{ID: members.Members[0].ID, Incarnation: incarnation}
	for _, n := range m.voters {
		n.awaitAuthorityKey()
	}
	m.bystander.credential = m.newAccount(0).issue(userCredentials[1])
	m.bystander.name = "bystander's " + m.bystander.name
	return m
}

// row runs a subtest. While it runs, the cluster reports failures to it.
func (m *matrix) row(name string, test func()) {
	parent := m.t
	defer func() { m.t = parent }()
	parent.Run(name, func(t *testing.T) {
		m.t = t
		test()
	})
}

func (m *matrix) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Errorf("\n%v", err)
	}
}

func (m *matrix) require(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatalf("\n%v", err)
	}
}

func (m *matrix) leaderAndFollower() map[string]*node {
	leader := m.leader()
	return map[string]*node{"leader": leader, "follower": others(m.voters, leader)[0]}
}

// try checks all cells of the holdings before and after one ending.
func (m *matrix) try(end func(), holdings ...holding) {
	m.t.Helper()
	m.tryAt(m.leaderAndFollower(), end, holdings...)
}

func (m *matrix) tryAt(at map[string]*node, end func(), holdings ...holding) {
	m.t.Helper()
	all := m.newTrials(holdings, at)
	defer all.close()
	m.require(all.each((*trial).before))
	m.endAndCheck(all, end)
}

func (m *matrix) endAndCheck(all trials, end func()) {
	m.t.Helper()
	end()
	m.awaitApplied()
	m.check(all.each((*trial).streamsEnd))
	m.check(all.each((*trial).afterwards))
	m.check(m.unswept(all).each((*trial).sweep))
}

// awaitApplied waits until the running nodes have applied all committed entries.
func (m *matrix) awaitApplied() {
	m.t.Helper()
	await(m.t, "all nodes to be up to date", func() error {
		return m.eachRunning(func(n *node) error { return n.getJSON("/access?consistency=linearizable", new(api.Access)) })
	})
}

// admin sends a request as root until it succeeds, and returns the response. A body that is not a
// string is sent as JSON.
func (m *matrix) admin(method, path string, body any) (response string) {
	m.t.Helper()
	text, isText := body.(string)
	if !isText && body != nil {
		encoded, err := json.Marshal(body)
		m.require(err)
		text = string(encoded)
	}
	perhapsDone := false
	await(m.t, method+" "+path, func() error {
		a, err := m.running()[0].do(method, path, text)
		switch response = a.body; {
		case err == nil && a.status/100 == 2, perhapsDone && (a.status == http.StatusNotFound || a.status == http.StatusConflict):
			return nil
		case err == nil && a.status < http.StatusInternalServerError:
			return harness.Final(errors.New(a.String()))
		}
		perhapsDone = perhapsDone || a.status != http.StatusServiceUnavailable
		return errors.Join(err, errors.New(a.String()))
	})
	return response
}

// use repeats do until it succeeds or the credential is refused.
func (m *matrix) use(c *credential, do func(*visitor) error) {
	m.t.Helper()
	v := m.visit(c, m.running()[0])
	defer v.close()
	await(m.t, "a call with the "+c.name, func() error {
		err := do(v)
		if errors.Is(err, errRefused) {
			return harness.Final(err)
		}
		return err
	})
}

func (m *matrix) newKey() crypto.Signer {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	m.require(err)
	return key
}

// A credential is what a client presents.
type credential struct {
	name        string
	can         abilities
	prefix      string // of the keys that it may use
	header      http.Header
	login       api.Login // for POST /login; zero if it has no secret
	tokenID     string    // of the underlying token, if any
	certificate func() (*tls.Certificate, error)
	ofClient    bool                   // the certificate names a user, not a node
	sessions    tls.ClientSessionCache // saves CPU time; nil with a certificate

	// The node for which it requests a join or a renewal: the one in its certificate, or else a member.
	node    nodecert.Node
	nodeKey crypto.Signer
}

// newCredential returns a credential that presents nothing yet, with the first account's keys.
func (m *matrix) newCredential(name string, can abilities) *credential {
	return &credential{
		name: name, can: can, prefix: "user1/", header: http.Header{}, sessions: tls.NewLRUClientSessionCache(0),
		node: m.founder, nodeKey: m.spareKey,
	}
}

func (c *credential) setToken(secret string) {
	id, _, _ := credentials.ParseToken(secret)
	c.tokenID, c.login = strconv.FormatUint(id, 10), api.Login{Token: secret}
	c.header.Set("Authorization", "Bearer "+secret)
}

func (c *credential) setCertificate(n nodecert.Node, key crypto.Signer, chain ...[]byte) {
	c.node, c.nodeKey, c.sessions = n, key, nil
	c.certificate = func() (*tls.Certificate, error) { return &tls.Certificate{Certificate: chain, PrivateKey: key}, nil }
}

func decodeChain(text string) (chain [][]byte) {
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		chain = append(chain, block.Bytes)
	}
	return chain
}

// An account is a user with a role and a key prefix of the same name, who may admit nodes.
type account struct {
	m                *matrix
	name             string
	ttl              time.Duration // of its tokens; 0 for the default
	created, expires time.Time
	issued           []*credential
}

func (m *matrix) newAccount(ttl time.Duration) *account {
	m.accounts++
	a := &account{m: m, name: fmt.Sprint("user", m.accounts), ttl: ttl}
	a.addRole()
	a.addUser()
	m.admin(http.MethodPut, "/key/"+(&credential{prefix: a.name + "/"}).key(), "value")
	return a
}

func (a *account) permission(access string) map[string]string {
	return map[string]string{"access": access, "prefix": a.name + "/"}
}

func (a *account) addRole() {
	a.m.admin(http.MethodPost, "/roles", map[string]any{
		"name": a.name, "permissions": []any{a.permission(api.AccessReadWrite)}, "rights": []string{"members"},
	})
}

func (a *account) addUser() {
	a.m.admin(http.MethodPost, "/users", api.NewUser{Name: a.name, Password: matrixPassword, Roles: []string{a.name}})
}

// holdings issues one credential of each kind.
func (a *account) holdings(losses [len(userCredentials)]loss) (all []holding) {
	a.created = time.Now()
	for i, kind := range userCredentials {
		all = append(all, holding{credential: a.issue(kind), loss: losses[i]})
	}
	a.expires = time.Now().Add(a.ttl)
	a.m.awaitApplied()
	return all
}

func (a *account) issue(kind userCredential) *credential {
	c := a.m.newCredential(kind.name, kind.can)
	c.prefix = a.name + "/"
	kind.issue(a, c)
	a.issued = append(a.issued, c)
	return c
}

func (a *account) seconds() uint64 { return uint64(a.ttl / time.Second) }

func (a *account) issuePassword(c *credential) {
	c.login = api.Login{Name: a.name, Password: matrixPassword}
	c.header.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(a.name+":"+matrixPassword)))
}

// asUser sends a request with the user's password, and returns the token and the header of the response.
func (a *account) asUser(path string, body any) (token api.Token, header http.Header) {
	c := a.m.newCredential("password", nothing)
	a.issuePassword(c)
	text, err := json.Marshal(body)
	a.m.require(err)
	a.m.use(c, func(v *visitor) error {
		resp, err := v.open(a.m.t.Context(), v.http1, http.MethodPost, path, nil, strings.NewReader(string(text)))
		if err != nil {
			return err
		}
		defer resp.Body.Close() //nolint:errcheck // read-only
		header = resp.Header
		return json.NewDecoder(resp.Body).Decode(&token)
	})
	return token, header
}

func (a *account) newToken(kind string) api.Token {
	token, _ := a.asUser("/tokens", api.NewToken{Kind: kind, TTL: a.seconds()})
	return token
}

func (a *account) issueAPIToken(c *credential)  { c.setToken(a.newToken(api.TokenProgram).Secret) }
func (a *account) issueJoinToken(c *credential) { c.setToken(a.newToken(api.TokenJoin).Secret) }

func (a *account) passwordLogin() api.Login {
	return api.Login{Name: a.name, Password: matrixPassword, TTL: a.seconds()}
}

func (a *account) issueSession(c *credential) {
	token, _ := a.asUser("/login", a.passwordLogin())
	c.setToken(token.Secret)
}

func (a *account) issueSessionCookie(c *credential) { a.issueCookie(c, a.passwordLogin()) }

func (a *account) issueTokenCookie(c *credential) {
	a.issueCookie(c, api.Login{Token: a.newToken(api.TokenProgram).Secret})
}

// issueCookie stores what a browser and the page's script would store.
func (a *account) issueCookie(c *credential, login api.Login) {
	token, header := a.asUser("/login", login)
	cookie, err := http.ParseSetCookie(header.Get("Set-Cookie"))
	a.m.require(err)
	c.tokenID = token.ID
	c.header.Set("Cookie", cookie.Name+"="+cookie.Value)
	c.header.Set(api.HeaderLoginKey, header.Get(api.HeaderLoginKey))
}

func (a *account) issueEtcdToken(c *credential) {
	a.m.use(c, func(v *visitor) error { return c.authenticate(a.m.t.Context(), v, a.passwordLogin()) })
}

// authenticate makes c the token that etcd's API returns to v for a password.
func (c *credential) authenticate(ctx context.Context, v *visitor, login api.Login) error {
	r := &etcdpb.AuthenticateRequest{Name: login.Name, Password: login.Password}
	return overGRPC(ctx, v, etcdpb.Auth_Authenticate_FullMethodName, r, func(response proto.Message) error {
		m := response.ProtoReflect()
		c.setToken(m.Get(m.Descriptor().Fields().ByName("token")).String())
		return nil
	})
}

func (a *account) issueJoinCertificate(c *credential) {
	token := a.m.newCredential("join token", nothing)
	a.issueJoinToken(token)
	n, key := nodecert.Node{ID: "node-of-" + a.name, Incarnation: uint64(a.m.accounts) << 8}, a.m.newKey()
	a.m.use(token, func(v *visitor) error {
		issued, err := v.requestCertificate(a.m.t.Context(), n, key)
		c.setCertificate(n, key, decodeChain(issued.Certificate)...)
		if a.ttl > 0 && errors.Is(err, errRefused) {
			return nil // the token has expired, so the row starts over
		}
		return err
	})
	c.tokenID = token.tokenID
}
