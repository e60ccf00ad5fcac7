package program_test

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	own "github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// An ownCluster issues its own certificates. The test acts as its root user.
type ownCluster struct {
	*cluster
	root pinned.Token
	join string // the file with the join token
}

// asRoot sends a token with each request, over TLS.
type asRoot struct {
	c *ownCluster
	http.Transport
}

func (a *asRoot) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+a.c.root.Secret)
	return a.Transport.RoundTrip(r)
}

// newOwnCluster returns an ownCluster without nodes.
func newOwnCluster(t *testing.T, flags ...string) *ownCluster {
	t.Helper()
	o := &ownCluster{cluster: newCluster(t, "", flags...)}
	o.join = filepath.Join(o.dir, "join.token")
	to := &asRoot{c: o}
	// The tests' URLs begin with http://, like those that nodes use for each other.
	to.DialContext = (&tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}).DialContext // TestSecuredCluster checks certificates
	to.MaxIdleConnsPerHost = 64
	o.http.Transport = to
	return o
}

// login loads the credentials that n wrote.
func (o *ownCluster) login(n *node) {
	o.t.Helper()
	var err error
	if o.root, err = pinned.Parse(readFile(o.t, own.Folder(n.security()).RootToken())); err != nil {
		o.t.Fatal(err)
	}
}

func (n *node) security() string { return filepath.Join(n.Dir, "security") }

// awaitAuthorityKey waits until the node, a voter, can issue certificates.
func (n *node) awaitAuthorityKey() {
	n.c.t.Helper()
	await(n.c.t, "the authority's key at "+n.ID, func() error {
		_, err := os.Stat(filepath.Join(n.security(), "ca.key"))
		return err
	})
}

// admit writes a join token that expires after the given number of seconds, or 0 for the default.
func (o *ownCluster) admit(n *node, seconds uint64) {
	o.t.Helper()
	var made api.Token
	await(o.t, "a join token", func() error { // there may be an election
		a := n.ask(http.MethodPost, "/tokens", fmt.Sprintf(`{"kind":"join","ttl":%d}`, seconds))
		if err := json.Unmarshal([]byte(a.body), &made); err != nil || made.Secret == "" {
			return fmt.Errorf("got %v", a)
		}
		return nil
	})
	o.save(pinned.Token{Authority: o.root.Authority, Secret: made.Secret})
}

func (o *ownCluster) save(t pinned.Token) {
	o.t.Helper()
	if err := os.WriteFile(o.join, []byte(t.String()+"\r\n"), 0o600); err != nil {
		o.t.Fatal(err)
	}
}

// startOwn returns a secured cluster of n nodes.
func startOwn(t *testing.T, n int, flags ...string) *ownCluster {
	t.Helper()
	o := newOwnCluster(t, flags...)
	first := o.node()
	first.start("-secure")
	o.login(first)
	o.admit(first, 0)
	for range n - 1 {
		o.node().start("-join", first.HTTP, "-join-token-file", o.join)
	}
	o.members(o.nodes...)
	return o
}

// The founder's disk is lost as soon as the others are ready. They can still admit its replacement.
func TestFounderIsLostAfterJoin(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, fast...)
	kill9(o.nodes[0])
	for _, n := range o.nodes[1:] {
		if _, err := os.Stat(filepath.Join(n.security(), "ca.key")); err != nil {
			t.Fatalf("%s is ready without the CA key: %v", n.ID, err)
		}
	}
	o.node().start("-join", o.nodes[1].HTTP, "-join-token-file", o.join)
}

func TestSecuredCluster(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, fast...)
	o.follower().put("user1", "batman")
	o.follower().awaitEvents(api.KindCertificate, api.KindUserChanged, api.KindAccessChanged)
	for _, n := range o.nodes {
		n.awaitAuthorityKey()
		for _, name := range []string{"ca.crt", "ca.key", "node.crt", "node.key"} {
			info, err := os.Stat(filepath.Join(n.security(), name))
			if err != nil {
				t.Error(err)
			} else if info.Mode().Perm() != 0o600 {
				t.Errorf("%s of %s has the mode %v, want 0600", name, n.ID, info.Mode())
			}
		}
	}

	// A client with the fingerprint reaches every node, but learns nothing without a token.
	for _, n := range o.nodes {
		stranger := &http.Client{Transport: &http.Transport{TLSClientConfig: o.root.TLS()}, Timeout: patience}
		for path, want := range map[string]int{"/key/user1": 401, "/cluster": 401, "/healthz": 200, "/readyz": 200} {
			resp, err := stranger.Get("https://" + n.HTTP + path)
			if err != nil {
				t.Fatal(err)
			}
			if resp.StatusCode != want {
				t.Errorf("%s at %s: got %d, want %d", path, n.ID, resp.StatusCode, want)
			}
			_ = resp.Body.Close()
		}
		stranger.CloseIdleConnections()
		resp, err := http.Get("http://" + n.HTTP + "/key/user1")
		if err != nil {
			t.Fatal(err)
		}
		if resp.StatusCode != http.StatusBadRequest {
			t.Errorf("plain HTTP at %s: got %d, want 400", n.ID, resp.StatusCode)
		}
		_ = resp.Body.Close()
	}

	// The data directories remember the configuration.
	kill9(o.nodes...)
	o.startAll(o.nodes...)
	o.members(o.nodes...)
	o.awaitKey("user1", "batman", o.nodes...)
	if got := o.nodes[0].Stdout.String(); strings.Contains(got, "log in as root") {
		t.Errorf("a node that came back said %q", got)
	}
}
