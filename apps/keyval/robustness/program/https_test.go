package program_test

import (
	"crypto/tls"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
)

// A secured cluster has one CA for its nodes and another for its clients.
type securedCluster struct {
	*cluster
	nodesCA, clientsCA authority
	files              certs.Files // a client's files
	tls                *tls.Config // the same client's configuration
}

func newSecuredCluster(t *testing.T, flags ...string) *securedCluster {
	t.Helper()
	s := &securedCluster{nodesCA: newAuthority(t), clientsCA: newAuthority(t)}
	s.cluster = newCluster(t, "", append([]string{
		"-raft-ca=ca.crt", "-raft-cert=node.crt", "-raft-key=node.key",
		"-http-cert=node.crt", "-http-key=node.key", "-http-ca=clients.crt",
	}, flags...)...)
	s.files = s.client(t)
	var err error
	if s.tls, err = certs.ForClient(s.files); err != nil {
		t.Fatal(err)
	}
	// The tests' URLs begin with http://, like those that nodes use for each other.
	s.http.Transport.(*http.Transport).DialContext = (&tls.Dialer{Config: s.tls}).DialContext
	return s
}

// client issues a client certificate.
func (s *securedCluster) client(t *testing.T) certs.Files {
	t.Helper()
	maker, err := certs.OpenAuthority(string(s.clientsCA))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	f := certs.Files{CA: filepath.Join(string(s.nodesCA), "ca.crt"), Cert: filepath.Join(dir, "alice.crt"), Key: filepath.Join(dir, "alice.key")}
	if _, err := maker.IssueClient(f.Cert, f.Key, time.Hour, "alice"); err != nil {
		t.Fatal(err)
	}
	return f
}

func (s *securedCluster) node(t *testing.T, flags ...string) *node {
	t.Helper()
	n := s.cluster.node(flags...)
	cert, key := s.nodesCA.issue(t, n)
	n.give("ca.crt", s.nodesCA.cert(t))
	n.give("clients.crt", s.clientsCA.cert(t))
	n.give("node.crt", cert)
	n.give("node.key", key)
	return n
}

// start starts a cluster of three nodes.
func (s *securedCluster) start(t *testing.T, flags ...string) {
	t.Helper()
	s.node(t, flags...).start()
	for range 2 {
		s.node(t, flags...).start("-join", s.nodes[0].HTTP)
	}
	s.members(s.nodes...)
}

// All requests, from nodes and from clients, use HTTPS.
func TestClusterOverHTTPS(t *testing.T) {
	t.Parallel()
	s := newSecuredCluster(t)
	s.start(t)
	follower := s.follower()
	follower.put("user1", "batman") // forwarded to the leader
	if a := follower.ask(http.MethodGet, "/key/user1?consistency=linearizable", ""); a.is(http.StatusOK, "") != nil {
		t.Errorf("a read that asks the leader: %v", a)
	}
	s.awaitKey("user1", "batman", s.nodes...)

	flags := []string{"-timeout", patience.String(), "-ca", s.files.CA, "-cert", s.files.Cert, "-key", s.files.Key, "-endpoints", s.nodes[0].HTTP + "," + s.nodes[1].HTTP}
	for _, c := range []struct{ command, args, want string }{
		{"put", "user2 robin", "revision "},
		{"get", "user2", "robin"},
		{"status", "-all", "leader"},
		{"members", "", "follower"},
		{"members", "-remove " + follower.ID, "removed " + follower.ID},
	} {
		got := run(t, append(append([]string{c.command}, flags...), strings.Fields(c.args)...)...)
		if got.code != 0 || !strings.Contains(got.stdout, c.want) || strings.Contains(got.stdout, "no answer") {
			t.Errorf("keyval %s %s: got %+v, want %q", c.command, c.args, got, c.want)
		}
	}
	rest := others(s.nodes, follower)
	s.members(rest...)

	// keyval recover must detect the other members, or there would be two clusters.
	kill9(rest[0])
	runIn(t, s.dir, "recover", rest[0].Dir).expect(t, 2, rest[1].HTTP, "it serves HTTPS")
	runIn(t, s.dir, append(append([]string{"recover"}, flags[2:8]...), rest[0].Dir)...).expect(t, 1, "is not lost")
}

// An authority is the directory of a CA, as keyval cert creates it.
type authority string

func newAuthority(t *testing.T) authority {
	t.Helper()
	dir := t.TempDir()
	if _, err := certs.CreateAuthority(dir, time.Hour); err != nil {
		t.Fatal(err)
	}
	return authority(dir)
}

// cert returns the CA's certificate.
func (a authority) cert(t *testing.T) string { return readFile(t, filepath.Join(string(a), "ca.crt")) }

// issue makes a certificate for n's host and returns it and its key.
func (a authority) issue(t *testing.T, n *node) (cert, key string) {
	t.Helper()
	host, _, _ := strings.Cut(n.Raft, ":")
	maker, err := certs.OpenAuthority(string(a))
	if err != nil {
		t.Fatal(err)
	}
	base := filepath.Join(t.TempDir(), "node")
	if _, err := maker.Issue(base+".crt", base+".key", time.Hour, host); err != nil {
		t.Fatal(err)
	}
	return readFile(t, base+".crt"), readFile(t, base+".key")
}

// give atomically writes a file into n's working directory.
func (n *node) give(name, content string) {
	n.c.t.Helper()
	path := filepath.Join(filepath.Dir(n.Dir), name)
	if err := errors.Join(os.WriteFile(path+".new", []byte(content), 0o600), os.Rename(path+".new", path)); err != nil {
		n.c.t.Fatal(err)
	}
}
