//go:build long

package program_test

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	own "github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/transport/nodecert"
)

const (
	memberAbilities = userAbilities | canPeer | canRaft | canRenew
	voterAbilities  = memberAbilities | canFetchKey
	// A restarted follower must accept a leader that it does not know yet.
	unknownNodeAbilities = canStatus | canRaft
)

// nodeEndings are the ways for a node to lose its credentials. Rotation is last, because it invalidates
// the secret with which the other rows start nodes.
var nodeEndings = []struct {
	name    string
	command string // as in userEnding
	try     func(*matrix)
}{
	{"never valid", "", (*matrix).tryInvalidNodes},
	{"certificate expired", "", (*matrix).tryMemberExpiry},
	{"voter removed", "remove_member", func(m *matrix) { m.tryRemoval() }},
	{"non-voter removed", "remove_member", func(m *matrix) { m.tryRemoval("-nonvoter") }},
	{"voter demoted", "set_member", (*matrix).tryDemotion},
	{"member replaced", "remove_member", (*matrix).tryReplacement},
	{"join failed", "remove_member", (*matrix).tryFailedJoin},
	{"authority rotated", "set_encryption", (*matrix).tryRotation},
}

// testNodeEndings uses a cluster that was formed with a secret from keyval token new.
func testNodeEndings(t *testing.T) {
	o := newOwnCluster(t, matrixTimings...)
	secret, err := own.NewToken()
	if err != nil {
		t.Fatal(err)
	}
	o.save(secret)
	addrs := []string{o.node().HTTP, o.node().HTTP, o.node().HTTP}
	for _, n := range o.nodes {
		n.flags = []string{"-join-token-file", o.join, "-bootstrap-expect=3", "-join=" + strings.Join(addrs, ",")}
	}
	o.startAll(o.nodes...)
	o.login(o.nodes[0])
	m := newMatrix(o)
	for _, e := range nodeEndings {
		m.row(e.name, func() { e.try(m) })
	}
}

// A nodeCopy is a copy of a member's security directory.
type nodeCopy struct {
	m        *matrix
	of       *node
	pair, ca tls.Certificate
	node     nodecert.Node
}

// copyOf waits until the cluster has recorded the member's key.
func (m *matrix) copyOf(n *node) *nodeCopy {
	m.t.Helper()
	c, f := &nodeCopy{m: m, of: n}, own.Folder(n.security())
	signer := m.leader().security()
	await(m.t, "the files of "+n.ID, func() error {
		var errs [3]error
		if c.pair, errs[0] = tls.LoadX509KeyPair(f.Cert(), f.Key()); errs[0] == nil {
			c.node, _, errs[1] = nodecert.Of(c.pair.Leaf)
		}
		c.ca, errs[2] = tls.LoadX509KeyPair(filepath.Join(signer, "ca.crt"), filepath.Join(signer, "ca.key"))
		return errors.Join(errs[:]...)
	})
	forged := c.withOtherKey()
	await(m.t, "the record of the key of "+n.ID, func() error {
		v := m.visit(forged, m.leader())
		defer v.close()
		if err := plainGet("/checksums")(m.t.Context(), v); !errors.Is(err, errRefused) {
			return errors.Join(err, errors.New("a certificate with another key is not refused"))
		}
		return nil
	})
	m.awaitApplied()
	return c
}

func (c *nodeCopy) key() crypto.Signer { return c.pair.PrivateKey.(crypto.Signer) }

func (c *nodeCopy) certificate(name string, can abilities) *credential {
	cred := c.m.newCredential(name, can)
	cred.setCertificate(c.node, c.key(), c.pair.Certificate...)
	return cred
}

// signed returns a certificate that is signed with the CA's key, which every voter has.
func (c *nodeCopy) signed(name string, can abilities, n nodecert.Node, key crypto.Signer, validFor time.Duration) *credential {
	n.Cluster = c.m.clusterID
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		URIs: []*url.URL{n.URI()}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(validFor),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, c.ca.Leaf, key.Public(), c.ca.PrivateKey)
	c.m.require(err)
	cred := c.m.newCredential(name, can)
	cred.setCertificate(n, key, der)
	return cred
}

func (c *nodeCopy) expired() *credential {
	return c.signed("expired certificate", canRenew, c.node, c.key(), -time.Minute)
}

func (c *nodeCopy) withOtherKey() *credential {
	return c.signed("certificate with another key", nothing, c.node, c.m.newKey(), time.Hour)
}

func (c *nodeCopy) ofUnknownNode() *credential {
	return c.signed("certificate of an unknown node", unknownNodeAbilities, nodecert.Node{ID: "unknown", Incarnation: 1}, c.m.newKey(), time.Hour)
}

// ofSecret returns the certificate that a new node derives from a secret of keyval token new.
func (m *matrix) ofSecret() *credential {
	secret, err := pinned.Parse(readFile(m.t, m.join))
	m.require(err)
	a, err := own.FromToken(secret)
	m.require(err)
	f, n := own.Folder(filepath.Join(m.t.TempDir(), "security")), nodecert.Node{ID: "newcomer", Incarnation: 1}
	m.require(f.IssueFor(a, n, own.Origin{Key: true}, nil))
	pair, err := tls.LoadX509KeyPair(f.Cert(), f.Key())
	m.require(err)
	c := m.newCredential("secret of keyval token new", joiningAbilities|canRaft)
	c.setCertificate(n, pair.PrivateKey.(crypto.Signer), pair.Certificate...)
	return c
}

// withCurrentCertificate combines the copied key with the member's current certificate, which is
// public.
func (c *nodeCopy) withCurrentCertificate() *credential {
	cred := c.certificate("old key with the current certificate", voterAbilities)
	cred.certificate = func() (*tls.Certificate, error) {
		text, err := os.ReadFile(own.Folder(c.of.security()).Cert())
		return &tls.Certificate{Certificate: decodeChain(string(text)), PrivateKey: c.key()}, err
	}
	return cred
}

// holdings returns the credentials that a member's copy provides. All of them must end.
func (c *nodeCopy) holdings(name string, can abilities) []holding {
	return []holding{{credential: c.certificate(name, can), loss: ends}, {credential: c.expired(), loss: ends}}
}

// third returns the voter that receives no requests, because no node accepts its own certificate.
func (m *matrix) third(at map[string]*node) *node {
	return others(m.voters, at["leader"], at["follower"])[0]
}

// tryWithBystanders adds a user and a member that the ending must not affect.
func (m *matrix) tryWithBystanders(end func(), holdings ...holding) {
	m.t.Helper()
	at := m.leaderAndFollower()
	member := holding{credential: m.copyOf(m.third(at)).certificate("bystander's certificate", voterAbilities)}
	m.tryAt(at, end, append(holdings, m.bystander, member)...)
}

// addMember starts a fourth node with the token in m.join.
func (m *matrix) addMember(flags ...string) *node {
	m.t.Helper()
	n := m.node(append(flags, "-join", m.leader().HTTP, "-join-token-file", m.join)...)
	m.t.Cleanup(func() { kill9(n) })
	n.start()
	m.awaitMember(n.ID, func(member api.Member) bool { return member.ID != "" && !member.Joining })
	return n
}

// awaitMember waits until a member meets a condition. The condition gets a zero member if none has that
// ID.
func (m *matrix) awaitMember(id string, holds func(api.Member) bool) {
	m.t.Helper()
	await(m.t, "a change of member "+id, func() error {
		c, err := m.running()[0].cluster()
		var member api.Member
		if i := slices.IndexFunc(c.Members, func(m api.Member) bool { return m.ID == id }); i >= 0 {
			member = c.Members[i]
		}
		if err == nil && !holds(member) {
			err = fmt.Errorf("it is %+v", member)
		}
		return err
	})
}

func (m *matrix) removeMember(n *node) {
	m.t.Helper()
	m.running()[0].remove(n, "")
	kill9(n)
}

func (m *matrix) tryInvalidNodes() {
	at := m.leaderAndFollower()
	c := m.copyOf(m.third(at))
	m.tryAt(at, func() {}, holding{credential: c.withOtherKey()}, holding{credential: c.expired()}, holding{credential: c.ofUnknownNode()})
}

func (m *matrix) tryRemoval(flags ...string) {
	name, can := "voter's certificate", voterAbilities
	if len(flags) > 0 {
		name, can = "non-voter's certificate", memberAbilities
	}
	n := m.addMember(flags...)
	m.tryWithBystanders(func() { m.removeMember(n) }, m.copyOf(n).holdings(name, can)...)
}

func (m *matrix) tryDemotion() {
	n := m.addMember()
	defer m.removeMember(n)
	m.tryWithBystanders(func() { m.admin(http.MethodPatch, "/cluster/"+n.ID, `{"votes":false}`) },
		holding{credential: m.copyOf(n).certificate("voter's certificate", voterAbilities), lost: canFetchKey})
}

func (m *matrix) tryReplacement() {
	n := m.addMember()
	defer m.removeMember(n)
	old := m.copyOf(n)
	m.tryWithBystanders(func() {
		kill9(n)
		n.wipe()
		n.start()
		m.awaitMember(n.ID, func(member api.Member) bool {
			return member.ID != "" && !member.Joining && member.Incarnation != fmt.Sprintf("%016x", old.node.Incarnation)
		})
	}, old.holdings("voter's certificate", voterAbilities)...)
}

// tryFailedJoin uses a node that is admitted, and then dropped because it never responds. Its
// certificate briefly belonged to a member, and must still end with its token.
func (m *matrix) tryFailedJoin() {
	a := m.newAccount(0)
	c := a.issue(userCredentials[len(userCredentials)-1])
	m.awaitApplied()
	m.tryWithBystanders(func() {
		r := api.JoinRequest{ID: c.node.ID, Incarnation: fmt.Sprintf("%x", c.node.Incarnation), Addr: m.vacant, Announce: true}
		m.use(c, func(v *visitor) error { return v.call(m.t.Context(), v.http1, http.MethodPost, "/join", nil, r, nil) })
		a.revokeTokens()
		m.awaitApplied()
		m.awaitMember(c.node.ID, func(member api.Member) bool { return member.ID == "" })
	}, holding{credential: c, loss: ends})
}

// tryRotation checks that a rotation ends every credential that derives from the CA, and none that
// users log in with.
func (m *matrix) tryRotation() {
	nonvoter := m.addMember("-nonvoter")
	at := m.leaderAndFollower()
	old := m.copyOf(m.third(at))
	all := slices.Concat(
		m.newAccount(0).holdings([...]loss{stays, stays, stays, stays, stays, stays, ends, ends}),
		old.holdings("voter's certificate", voterAbilities),
		[]holding{
			{credential: m.copyOf(nonvoter).certificate("non-voter's certificate", memberAbilities), loss: ends},
			{credential: old.withCurrentCertificate(), loss: ends},
			{credential: old.ofUnknownNode(), loss: ends},
			{credential: old.withOtherKey(), loss: ends},
			{credential: m.ofSecret(), loss: ends},
		},
	)
	m.tryAt(at, func() { m.rotateWhileAsking(old, at) }, all...)
	m.tryWithBystanders(func() {}) // the new certificates work, and the test still uses root.token
}

// rotateWhileAsking checks that a copy cannot obtain the new key at any point during a rotation.
func (m *matrix) rotateWhileAsking(old *nodeCopy, at map[string]*node) {
	oldKey := readFile(m.t, filepath.Join(old.of.security(), "ca.key"))
	ctx, cancel := context.WithCancel(m.t.Context())
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	for role, n := range at {
		v := m.visit(old.certificate("voter's certificate", voterAbilities), n)
		asking.Go(func() {
			defer v.close()
			for ; ctx.Err() == nil; time.Sleep(2 * time.Millisecond) {
				var got own.Key
				if v.call(ctx, v.http1, http.MethodPost, own.KeyPath, nil, struct{}{}, &got) == nil && got.Key != oldKey {
					m.t.Errorf("the %s gave the new authority's key to an old certificate", role)
					return
				}
			}
		})
	}
	leader := at["leader"]
	if got := run(m.t, "cert", "rotate", "-endpoints", leader.HTTP, leader.Dir); got.code != 0 {
		m.t.Fatalf("cert rotate: %+v", got)
	}
}
