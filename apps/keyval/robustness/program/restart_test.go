//go:build long

package program_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	own "github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
)

// refusesToStart checks that the node exits with code, and that its error has all the words.
func (n *node) refusesToStart(code int, words []string, flags ...string) {
	t := n.c.t
	t.Helper()
	if err := n.launch(flags...); err != nil {
		t.Fatal(err)
	}
	got := n.Code(t)
	lines := strings.Split(strings.TrimSpace(n.Stderr.String()), "\n")
	result{code: got, stderr: lines[len(lines)-1] + "\n"}.expect(t, code, words...)
}

// hide renames a file until restore is called.
func hide(t *testing.T, name string) (restore func()) {
	t.Helper()
	hidden := filepath.Join(t.TempDir(), "hidden")
	if err := os.Rename(name, hidden); err != nil {
		t.Fatal(err)
	}
	return func() {
		t.Helper()
		if err := os.Rename(hidden, name); err != nil {
			t.Fatal(err)
		}
	}
}

func TestMemberIgnoresSettingsOfFirstStart(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 2, fast...)
	o.nodes[0].put("user1", "batman")
	n := o.nodes[1]
	n.give("garbage.token", "moved-to-vault")
	n.give("mismatched.token", o.root.Authority+".kv_authority_other")
	for _, flags := range [][]string{
		{"-join-token-file=deleted.token"},
		{"-join-token-file=garbage.token"},
		{"-join-token-file=mismatched.token"},
		{"-bootstrap-expect=3"},
	} {
		kill9(n)
		n.start(flags...)
		o.awaitKey("user1", "batman", n)
		if log := n.Stderr.String(); !strings.Contains(log, "only its first start needs") || strings.Contains(log, "moved-to-vault") {
			t.Errorf("%s: got %s, want a note without the token", flags, log)
		}
	}

	// A directory that is not a member's yet still needs the token.
	late := o.node("-join", freeAddr(t))
	if err := late.launch("-join-token-file", o.join); err != nil {
		t.Fatal(err)
	}
	late.awaitReason(o.dir, "waiting for a certificate")
	kill9(late)
	late.refusesToStart(2, []string{"-join-token-file", "no such file"}, "-join-token-file=deleted.token")
}

func TestOpenMemberDoesNotIgnoreBadToken(t *testing.T) {
	t.Parallel()
	n := newCluster(t, "").found()
	kill9(n)
	n.refusesToStart(2, []string{"-join-token-file", "no such file"}, "-join-token-file=deleted.token")
}

func TestRestartAfterSecureOff(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 2} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			t.Parallel()
			o := startOwn(t, size, fast...)
			first, n, home := o.nodes[0], o.nodes[size-1], t.TempDir()
			first.put("user1", "batman")
			succeedsIn(t, home, "login", "-token-file", own.Folder(first.security()).RootToken(), "https://"+first.HTTP)
			succeedsIn(t, home, "secure", "-off")
			kill9(n)
			n.refusesToStart(2, []string{"start the node without -secure"}, "-secure")
			for _, file := range []string{o.join, "deleted.token"} {
				n.start("-join", "https://"+first.HTTP, "-join-token-file", file)
				succeedsIn(t, t.TempDir(), "get", "-consistency=linearizable", "-endpoints", "http://"+n.HTTP, "user1")
				kill9(n)
			}
		})
	}
}

// succeedsIn runs a command in home, and returns its result if the exit code is 0.
func succeedsIn(t *testing.T, home string, args ...string) result {
	t.Helper()
	got := runIn(t, home, args...)
	if got.code != 0 {
		t.Fatalf("keyval %s: got %+v", strings.Join(args, " "), got)
	}
	return got
}

func TestMemberWithoutCertificatesNamesRemedy(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 2, fast...)
	n := o.nodes[1]
	n.awaitProgress()
	kill9(n)
	restore := hide(t, n.security())
	for _, flag := range []string{"-secure", "-join-token-file=" + o.join, "-join-token-file=deleted.token", "-join=" + o.nodes[0].HTTP} {
		n.refusesToStart(1, []string{"belongs to a secured cluster", "restore " + n.security()}, flag)
	}
	restore()
	restore = hide(t, own.Folder(n.security()).Key())
	n.refusesToStart(1, []string{"node.key is missing", "restore it, or join again"})
	restore()
	n.start()
	o.members(o.nodes...)
}

// awaitProgress waits until the node's log says that its cluster is encrypted.
func (n *node) awaitProgress() {
	n.c.t.Helper()
	await(n.c.t, "the encryption step at "+n.ID, func() error {
		_, err := os.Stat(filepath.Join(n.security(), "progress"))
		return err
	})
}

// After a restart without a quorum, only the node's log says that a login is required.
func TestRestartedNodeWithholdsReasons(t *testing.T) {
	t.Parallel()
	s := newSecuredCluster(t, fast...)
	s.flags = slices.DeleteFunc(s.flags, func(f string) bool { return strings.HasPrefix(f, "-http-ca=") })
	metrics := freeAddr(t)
	n := s.node(t, "-metrics-addr", metrics)
	n.start()
	other := s.node(t, "-join", n.HTTP)
	other.start()
	s.members(n, other)
	for _, r := range [][3]string{
		{http.MethodPost, "/users", `{"name":"root","password":"correct horse","roles":["root"]}`},
		{http.MethodPatch, "/access", `{"enforced":true}`},
	} {
		if a := n.ask(r[0], r[1], r[2]); a.status >= http.StatusMultipleChoices {
			t.Fatalf("%s %s: got %v", r[0], r[1], a)
		}
	}
	body := func(c *http.Client, url string) string {
		resp, err := c.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close() //nolint:errcheck // read-only
		text, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusServiceUnavailable {
			t.Fatalf("%s: got %d and %v, want 503", url, resp.StatusCode, err)
		}
		return string(text)
	}
	// The first request of each run finds the rules unread.
	for url, c := range map[string]*http.Client{
		"http://" + n.HTTP + "/readyz":  s.http,
		"http://" + metrics + "/readyz": http.DefaultClient,
		"http://" + metrics + "/health": http.DefaultClient,
	} {
		kill9(n, other)
		n.start()
		if got := body(c, url); strings.Contains(got, "leader") {
			t.Errorf("%s: got %s, want no reason", url, got)
		}
	}
	if got := body(s.http, "http://root:correct%20horse@"+n.HTTP+"/readyz"); !strings.Contains(got, "leader") {
		t.Errorf("a user got %s, want the reason", got)
	}
}
