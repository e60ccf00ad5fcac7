//go:build long

package program_test

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	own "github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// A removed node exits, and its credentials no longer grant access. That also holds at a node that has
// restarted alone, and so has not applied its log.
func TestRemovedNodeIsKeptOut(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, fast...)
	gone := o.follower()
	kill9(gone)
	rest := others(o.nodes, gone)
	rest[0].remove(gone, "")
	o.members(rest...)
	o.begin(gone)
	gone.expectRemoved(t)
	expectKeptOut(t, gone, rest[0])
	kill9(rest...)
	rest[0].start()
	expectKeptOut(t, gone, rest[0])
}

func expectKeptOut(t *testing.T, gone, at *node) {
	t.Helper()
	conf, err := own.Folder(gone.security()).TLS()
	if err != nil {
		t.Fatal(err)
	}
	with := &http.Client{Transport: &http.Transport{TLSClientConfig: conf}, Timeout: patience}
	defer with.CloseIdleConnections()
	resp, err := with.Get("https://" + at.HTTP + "/status")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	if resp.StatusCode != http.StatusGone {
		t.Errorf("with the certificate of a removed node: got %d, want 410", resp.StatusCode)
	}
	conn, err := tls.Dial("tcp", at.Raft, conf)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() //nolint:errcheck // read-only
	if _, err := conn.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "bad certificate") {
		t.Errorf("Raft's port: got %v, want that the certificate is refused", err)
	}
}

// An invalid token is explained in one line, and no secret is sent to another cluster.
func TestRejectsInvalidJoinTokens(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 1)
	other := startOwn(t, 1)
	plain := startCluster(t, "", 1)
	n := o.nodes[0]
	good := readFile(t, o.join)
	o.admit(n, 1)
	late := readFile(t, o.join)
	await(t, "the end of the token", func() error { return requestCertificate(t, n, late).is(http.StatusUnauthorized, "token_ended") })
	for name, c := range map[string]struct {
		token, via string
		code       int
		want       string
	}{
		"empty":                 {"\n", n.HTTP, 2, "it is empty"},
		"without a fingerprint": {good[53:], n.HTTP, 2, "fingerprint is missing"},
		"another's":             {good[:53] + "kv_9_abcdefghijklmnopqrstuvwxyz", n.HTTP, 1, "create another with keyval token join"},
		"late":                  {late, n.HTTP, 1, "has expired"},
		"for another cluster":   {good, other.nodes[0].HTTP, 1, "not from the authority that the token is for"},
		"an open cluster":       {good, plain.nodes[0].HTTP, 1, "does not serve HTTPS"},
		"root's":                {o.root.String(), n.HTTP, 1, "is not a join token"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "token")
			if err := os.WriteFile(file, []byte(c.token), 0o600); err != nil {
				t.Fatal(err)
			}
			got := run(t, "-id=late", "-haddr", freeAddr(t), "-raddr", freeAddr(t), "-join", c.via, "-join-token-file", file, "./data")
			if got.code != c.code || !strings.Contains(got.stderr, c.want) {
				t.Errorf("got %+v, want exit code %d and %q", got, c.code, c.want)
			}
			if token, err := pinned.Parse(c.token); err == nil && strings.Contains(got.stderr, token.Secret) {
				t.Errorf("it told the secret: %s", got.stderr)
			}
		})
	}
}

// requestCertificate uses a token to request a certificate from n, which does not add a member.
func requestCertificate(t *testing.T, n *node, token string) answer {
	t.Helper()
	parsed, err := pinned.Parse(token)
	if err != nil {
		t.Fatal(err)
	}
	request, err := own.Folder(filepath.Join(t.TempDir(), "security")).Request(nodecert.Node{ID: "nobody", Incarnation: 1}, nil)
	if err != nil {
		t.Fatal(err)
	}
	body, err := json.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}
	ask, err := http.NewRequest(http.MethodPost, "https://"+n.HTTP+own.CertificatePath, bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	ask.Header.Set("Authorization", "Bearer "+parsed.Secret)
	by := &http.Client{Transport: &http.Transport{TLSClientConfig: parsed.TLS()}, Timeout: patience}
	defer by.CloseIdleConnections()
	resp, err := by.Do(ask)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer{resp.StatusCode, resp.Header, string(text)}
}

// One secret that was created in advance works for all nodes, including one that is added later and one
// that lost its disk.
// A node that was to join must not found a cluster because -join is missing. A member needs no -join.
func TestJoinTokenFoundsNoCluster(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 2)
	member, n := o.nodes[1], o.node("-join-token-file", o.join)
	words := []string{"cannot create a cluster", "-join"}
	for _, flags := range [][]string{nil, {"-inmem"}, {"-secure"}, {"-bootstrap-expect=1"}, {"-join", n.HTTP}} {
		n.refusesToStart(2, words, flags...)
	}
	if _, err := os.Stat(n.Dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want no data directory", err)
	}

	// This start leaves a data directory without data.
	if err := n.launch("-join", freeAddr(t)); err != nil {
		t.Fatal(err)
	}
	n.awaitReason(o.dir, "waiting for a certificate")
	kill9(n)
	n.refusesToStart(2, words)
	n.start("-join", o.nodes[0].HTTP)

	member.term()
	member.start("-join-token-file", o.join)
	o.members(o.nodes...)
}

// A member says that its join token has ended, and empty nodes that it cannot create a cluster.
func TestNodesReportUselessJoinToken(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 2)
	awaitLog := func(n *node, want string) {
		await(t, want, func() error {
			if log := n.Stderr.String(); !strings.Contains(log, want) {
				return errors.New(log)
			}
			return nil
		})
	}
	token, err := pinned.Parse(readFile(t, o.join))
	if err != nil {
		t.Fatal(err)
	}
	id, _, _ := credentials.ParseToken(token.Secret)
	if a := o.nodes[0].ask(http.MethodDelete, fmt.Sprint("/tokens/", id), ""); a.status != http.StatusOK {
		t.Fatal(a)
	}
	awaitLog(o.nodes[1], "has expired or was revoked, so a node without data cannot join")

	o.admit(o.nodes[0], 0)
	late := o.node()
	late.start("-join", o.nodes[0].HTTP, "-join-token-file", o.join)
	await(t, "a rotation", func() error {
		if got := run(t, "cert", "rotate", "-endpoints", o.nodes[0].HTTP, o.nodes[0].Dir); got.code != 0 {
			return fmt.Errorf("got %+v", got)
		}
		return nil
	})
	awaitLog(late, "is for another CA")
	kill9(o.nodes...)

	a, b := o.node(), o.node()
	for _, n := range []*node{a, b} {
		n.flags = []string{"-join-token-file", o.join, "-bootstrap-expect=2", "-join=" + a.HTTP + "," + b.HTTP}
	}
	o.begin(a, b)
	await(t, "the advice", func() error {
		if got := run(t, "ready", "-haddr", a.HTTP); !strings.Contains(got.stdout+got.stderr, "keyval token new") {
			return fmt.Errorf("got %+v", got)
		}
		return nil
	})
}

func TestSecuredBootstrapWithSharedSecret(t *testing.T) {
	t.Parallel()
	o := newOwnCluster(t, fast...)
	token, err := own.NewToken()
	if err != nil {
		t.Fatal(err)
	}
	o.save(token)
	var all []string
	for range 3 {
		all = append(all, o.node().HTTP)
	}
	for _, n := range o.nodes {
		n.flags = []string{"-join-token-file", o.join, "-bootstrap-expect=3", "-join=" + strings.Join(all, ",")}
	}
	o.startAll(o.nodes...)
	founder := ""
	for _, n := range o.nodes {
		if _, err := os.Stat(own.Folder(n.security()).RootToken()); err == nil {
			founder += n.ID
			o.login(n)
		}
	}
	if founder != "node0" {
		t.Fatalf("credentials lie at %q, want node0", founder)
	}
	o.members(o.nodes...)
	o.nodes[1].put("user1", "batman")
	lost := o.nodes[2]
	kill9(lost)
	if err := os.RemoveAll(lost.Dir); err != nil {
		t.Fatal(err)
	}
	lost.start()
	more := o.node("-join-token-file", o.join, "-join="+all[0])
	more.start()
	o.members(o.nodes...)
	o.awaitKey("user1", "batman", o.nodes...)
}

// A secured cluster works over another transport, with a first node that persists nothing.
func TestSecuredOverGRPC(t *testing.T) {
	t.Parallel()
	o := newOwnCluster(t, "-transport=grpc", "-inmem")
	first := o.node()
	first.start("-secure")
	await(t, "the login command", func() error { return printed(first.process, "log in as root") })
	said := first.Stdout.String()
	_, file, _ := strings.Cut(said, "-token-file ")
	file, _, _ = strings.Cut(file, " ")
	var err error
	if o.root, err = pinned.Parse(readFile(t, file)); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	o.admit(first, 0)
	for range 2 {
		o.node().start("-join", first.HTTP, "-join-token-file", o.join)
	}
	o.members(o.nodes...)
	o.nodes[2].put("user1", "batman")
	if code := o.nodes[0].term(); code != 0 {
		t.Errorf("the founder ended with %d", code)
	}
	if _, err := os.Stat(filepath.Dir(file)); !os.IsNotExist(err) {
		t.Errorf("what it kept of the certificates is still there: %v", err)
	}
	o.awaitKey("user1", "batman", o.nodes[1:]...)
}

// In-memory nodes join again at each start.
func TestSecuredNodesInMemory(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, fast...)
	n := o.node("-inmem")
	for range 2 {
		n.start("-join", o.nodes[0].HTTP, "-join-token-file", o.join)
		o.members(o.nodes...)
		kill9(n)
	}
}

// A node that is killed at any point of its first start completes its setup at the next start.
func TestKilledWhileItIsSecured(t *testing.T) {
	t.Parallel()
	for step := range 6 {
		o := newOwnCluster(t, fast...)
		after := time.Duration(step) * 50 * time.Millisecond
		first := o.node()
		cutShort(t, first, after, "-secure")
		first.start("-secure")
		o.login(first)
		first.put("user1", "batman")
		o.admit(first, 0)
		second := o.node()
		flags := []string{"-join", first.HTTP, "-join-token-file", o.join}
		cutShort(t, second, after, flags...)
		second.start(flags...)
		o.members(o.nodes...)
		o.awaitKey("user1", "batman", o.nodes...)
		kill9(o.nodes...)
	}
}

// cutShort starts a node, and kills it after a delay.
func cutShort(t *testing.T, n *node, after time.Duration, flags ...string) {
	t.Helper()
	if err := n.launch(flags...); err != nil {
		t.Fatal(err)
	}
	time.Sleep(after)
	kill9(n)
}

// A directory of the first release becomes a secured cluster without losing data.
func TestOpenDirectoryIsSecured(t *testing.T) {
	t.Parallel()
	o := newOwnCluster(t, fast...)
	f := openFixture(t, "d1b1f53", "single")
	old := f.nodes[0]
	n := o.node()
	n.Dir, n.ID = old.Dir, old.ID
	n.start("-secure")
	o.login(n)
	f.checkAnswers(n)
	o.admit(n, 0)
	o.node().start("-join", n.HTTP, "-join-token-file", o.join)
	o.members(o.nodes...)
	kill9(n)
	n.start() // the setting is remembered
	f.checkAnswers(n)
}

// A single node of a larger cluster cannot be secured, because the others could not reach it.
func TestSingleMemberCannotBeSecuredAlone(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 2, fast...)
	n := c.follower()
	kill9(n)
	got := runIn(t, filepath.Dir(n.Dir), append([]string{"-secure"}, n.args()...)...)
	if got.code != 1 || !strings.Contains(got.stderr, "an open cluster of 2 nodes") {
		t.Errorf("got %+v", got)
	}
	n.start()
	c.members(c.nodes...)
}

// A node that moves gets a certificate for its new address.
func TestSecuredNodeMoves(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, fast...)
	moved := o.follower()
	kill9(moved)
	const to = "127.0.0.5"
	moved.HTTP, moved.Raft = strings.Replace(freeAddr(t), host, to, 1), strings.Replace(freeAddr(t), host, to, 1)
	moved.start()
	o.members(o.nodes...)
	cert, err := own.Folder(moved.security()).Certificate()
	if err != nil {
		t.Fatal(err)
	}
	if cert.VerifyHostname(to) != nil {
		t.Errorf("the certificate is for %v, want %s too", cert.IPAddresses, to)
	}
}

// A secured cluster that lost its majority is recovered from one node. Nodes that return later learn
// about the recovery.
func TestSecuredClusterIsRecovered(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, fast...)
	o.nodes[0].put("user1", "batman")
	o.awaitKey("user1", "batman", o.nodes...)
	left := o.nodes[0]
	o.nodes[2].awaitAuthorityKey()
	kill9(left)
	runIn(t, o.dir, "recover", left.Dir).expect(t, 1, "is not lost")
	kill9(o.nodes...)
	if got := runIn(t, o.dir, "recover", left.Dir); got.code != 0 {
		t.Fatalf("got %+v", got)
	}
	left.start()
	o.awaitKey("user1", "batman", left)
	late := o.nodes[1]
	if err := late.launch("-join", left.HTTP); err != nil {
		t.Fatal(err)
	}
	if code := late.Code(t); code != 0 || !strings.Contains(late.Stderr.String(), "this node was removed") {
		t.Errorf("a member of the old cluster ended with %d: %s", code, late.Tail())
	}
}
