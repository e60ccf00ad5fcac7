package authority

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/transport/nodecert"
)

// Nodes that start together derive the same CA from one secret, whatever release each runs, so this
// fingerprint must never change.
func TestDerivedAuthorityIsStable(t *testing.T) {
	const want = "vyvphi5h6mxp225aym7mbvwa2bjvy3uhtgwjkhwbynsbqmggeudq"
	token := pinned.Token{Authority: want, Secret: secretPrefix + "correct horse battery staple"}
	for range 2 {
		a, err := FromToken(token)
		if err != nil || a == nil {
			got, _ := derive("correct horse battery staple")
			t.Fatalf("got %v, want the fingerprint %s and not %s", err, want, got.Fingerprint())
		}
	}
}

func TestTokens(t *testing.T) {
	token, err := NewToken()
	if err != nil {
		t.Fatal(err)
	}
	read, err := pinned.Parse(token.String() + "\r\n")
	if err != nil {
		t.Fatal(err)
	}
	if a, err := FromToken(read); err != nil || a.Fingerprint() != token.Authority {
		t.Errorf("got %v, %v, want the authority of the token", a, err)
	}
	damaged := pinned.Token{Authority: token.Authority, Secret: token.Secret[:len(token.Secret)-1] + "1"}
	if a, err := FromToken(damaged); err == nil || strings.Contains(err.Error(), damaged.Secret) {
		t.Errorf("damaged: got %v, %v, want an error without the secret", a, err)
	}
	if a, err := FromToken(pinned.Token{Authority: token.Authority, Secret: "kv_1_abc"}); a != nil || err != nil {
		t.Errorf("one for a cluster that exists: got %v, %v, want nothing", a, err)
	}
}

func TestNeedForNewCertificate(t *testing.T) {
	f := Folder(t.TempDir() + "/security")
	self := nodecert.Node{Cluster: "c", ID: "node0", Incarnation: 7}
	hosts := []string{"localhost", "10.0.0.1"}
	needs := func(when string, n nodecert.Node, hosts []string, want Need) {
		t.Helper()
		if got, err := f.Need(n, hosts); err != nil || got != want {
			t.Errorf("%s: got %v, %v, want %v", when, got, err, want)
		}
	}
	needs("an empty folder", self, hosts, NeedsNow)
	a, err := New()
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Keep(a); err != nil {
		t.Fatal(err)
	}
	needs("an authority alone", self, hosts, NeedsNow)
	if err := f.Issue(a, self, hosts); err != nil {
		t.Fatal(err)
	}
	needs("its own certificate", self, hosts, NeedsNone)
	needs("before the cluster is known", nodecert.Node{ID: "node0", Incarnation: 7}, hosts, NeedsNone)
	needs("another address", self, []string{"10.0.0.2"}, NeedsSoon)
	needs("another id", nodecert.Node{Cluster: "c", ID: "node1", Incarnation: 7}, hosts, NeedsNow)
	needs("another incarnation", nodecert.Node{Cluster: "c", ID: "node0", Incarnation: 8}, hosts, NeedsNow)
	needs("another cluster", nodecert.Node{Cluster: "d", ID: "node0", Incarnation: 7}, hosts, NeedsNow)
	other, err := New()
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Keep(other); err != nil {
		t.Fatal(err)
	}
	needs("another authority", self, hosts, NeedsNow)
}

// A certificate is renewed if it has expired or is about to.
func TestExpiringCertificateNeedsRenewal(t *testing.T) {
	for name, tt := range map[string]struct {
		left time.Duration
		want Need
	}{"fresh": {validity, NeedsNone}, "in its last third": {validity / 4, NeedsSoon}, "ended": {-time.Minute, NeedsNow}, "from a clock that was ahead": {3 * validity, NeedsNow}} {
		t.Run(name, func(t *testing.T) {
			f := Folder(t.TempDir() + "/security")
			self := nodecert.Node{Cluster: "c", ID: "node0", Incarnation: 7}
			a, err := New()
			if err != nil {
				t.Fatal(err)
			}
			if err := f.Keep(a); err != nil {
				t.Fatal(err)
			}
			asked, err := f.request(self, nil)
			if err != nil {
				t.Fatal(err)
			}
			chain, err := a.signUntil(asked, self, Origin{}, time.Now().Add(tt.left))
			if err != nil {
				t.Fatal(err)
			}
			if err := f.write(nodeCert, chain); err != nil {
				t.Fatal(err)
			}
			if got, err := f.Need(self, nil); err != nil || got != tt.want {
				t.Errorf("got %v, %v, want %v", got, err, tt.want)
			}
		})
	}
}

func TestAcceptRejectsInvalidAnswers(t *testing.T) {
	ours, theirs := Folder(t.TempDir()+"/ours"), Folder(t.TempDir()+"/theirs")
	a, err := New()
	if err != nil {
		t.Fatal(err)
	}
	if err := theirs.Keep(a); err != nil {
		t.Fatal(err)
	}
	if err := theirs.Issue(a, nodecert.Node{ID: "b"}, nil); err != nil {
		t.Fatal(err)
	}
	cert, err := theirs.Certificate()
	if err != nil {
		t.Fatal(err)
	}
	text := string(encodeAll([]*x509.Certificate{cert}))
	for name, answer := range map[string]Answer{
		"for another key": {Certificate: text, Authorities: text}, "nothing": {}, "no PEM": {Certificate: "x", Authorities: "y"},
	} {
		if err := ours.Accept(answer); err == nil || ours.Exists() {
			t.Errorf("%s: got the error %v, and a secured folder: %v", name, err, ours.Exists())
		}
	}
}
