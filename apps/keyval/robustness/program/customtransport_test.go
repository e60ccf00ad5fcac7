//go:build long

package program_test

import (
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

// Nodes on a third-party transport, whose addresses are not HOST:PORT, form a normal cluster:
// they join, forward, and survive kill -9 of the leader, which leaves its socket behind.
func TestClusterOnCustomTransport(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the example is for Unix sockets")
	}
	t.Parallel()
	// A socket's path is limited to about 100 bytes, and t.TempDir() may be longer.
	sockets, err := os.MkdirTemp("", "raft")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(sockets) }) // best effort
	c := newCluster(t, "", "-transport=unix")
	c.program = buildExample(t, "custom-transport")
	for i := range 3 {
		n := c.node()
		n.Raft = filepath.Join(sockets, n.ID+" of 3")
		if i == 0 {
			n.start()
		} else {
			n.start("-join", c.nodes[0].HTTP)
		}
	}
	c.members(c.nodes...)
	w := startWriting("key", c.nodes...)
	w.awaitMore(t, 20)
	lost := c.leader()
	kill9(lost)
	w.awaitMore(t, 20)
	lost.start()
	lost.awaitReady()
	c.awaitKeys(w.stop(), c.nodes...)
	c.awaitSameState()
}

const claimsEncryption = "Raft's connections are encrypted"

func TestTransportThatIgnoresTLSDoesNotStart(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"secure": {"-secure"}, "files": certificates(t)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, "", flags...)
			c.program = faultyStores(t)
			n := c.node()
			if err := n.launch("-transport=ignores-tls"); err != nil {
				t.Fatal(err)
			}
			if code, said := n.Code(t), n.Stderr.String(); code != 2 || !strings.Contains(said, "it must use the Config.TLS") || strings.Contains(said, claimsEncryption) {
				t.Errorf("got exit code %d, want 2 with advice and no claim of encryption:\n%s", code, said)
			}
			if files, _ := os.ReadDir(n.Dir); len(files) > 0 {
				t.Errorf("the node has created %v", files)
			}
		})
	}
}

// The leader refuses to secure the cluster, whichever member has the transport that cannot encrypt.
func TestClusterThatCannotEncryptIsNotSecured(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	c.program = faultyStores(t)
	good := c.found()
	bad := c.join(good, "-transport=ignores-switch")
	for _, leader := range []*node{good, bad} {
		c.makeLeader(leader)
		a := good.ask(http.MethodPut, "/encryption", `{"goal":"require"}`)
		if a.status != http.StatusConflict || !strings.Contains(a.body, "ignores-switch cannot switch to TLS") {
			t.Errorf("with %s leading, got %v, want 409", leader.ID, a)
		}
	}
	for _, n := range c.nodes {
		var e api.Encryption
		if err := n.getJSON("/encryption", &e); err != nil || e.Goal != api.EncryptionOff || e.Change != 0 {
			t.Errorf("%s reports %+v, %v, want no change", n.ID, e, err)
		}
		if _, err := os.Stat(n.security()); !os.IsNotExist(err) || strings.Contains(n.Stderr.String(), claimsEncryption) {
			t.Errorf("%s has certificates (%v), or claims encryption:\n%s", n.ID, err, n.Tail())
		}
	}
}

// Nodes that share Raft's port with another protocol can be secured while they run, and stay secured
// after a restart.
func TestClusterOnSharedPortIsSecured(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "", "-transport=shared")
	c.program = faultyStores(t)
	first := c.found()
	c.join(first)
	last := c.join(first)
	way := newTurnable(c)
	c.secure("-prepare")
	if said := last.Stderr.String(); strings.Contains(said, claimsEncryption) {
		t.Errorf("a node that accepts plain text claims encryption:\n%s", said)
	}
	c.secure("-yes")
	way.turn(true)
	kill9(last)
	first.awaitReady()
	last.start()
	last.awaitReady()
	last.put("user1", "batman")
	c.awaitKey("user1", "batman", c.nodes...)
	for _, n := range c.nodes {
		if said := n.Stderr.String(); !strings.Contains(said, claimsEncryption) || strings.Contains(said, claimsEncryption+", but") {
			t.Errorf("%s does not report full encryption:\n%s", n.ID, said)
		}
	}
}

func TestDoctorListsWhatBackendsLack(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string][]string{
		"-log-store=recording -transport=ignores-switch": {"FileChecker", "Scrubber", "ErrDamaged", "WithPreVote", "PeerWatcher", "Preconnector", "Locator", "Tunneler"},
		"-log-store=bolt -transport=shared":              nil,
		"-log-store=bolt -transport=grpc":                nil,
	} {
		c := newCluster(t, "", strings.Fields(flags)...)
		c.program = faultyStores(t)
		n := c.found("-auto-rejoin")
		got := run(t, "doctor", "-endpoints", n.HTTP).stdout
		if warns := strings.Contains(n.Stderr.String(), "checks Config.ClusterID"); warns == strings.Contains(flags, "grpc") {
			t.Errorf("%s: want a warning about cluster ids only for a custom transport, got:\n%s", flags, n.Tail())
		}
		for _, word := range append(want, "checked node") {
			if !strings.Contains(got, word) || strings.Count(got, "(backend)") != len(want) {
				t.Fatalf("%s: want %q and %d notes on backends, got:\n%s", flags, word, len(want), got)
			}
		}
	}
}
