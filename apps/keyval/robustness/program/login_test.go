//go:build long

package program_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	own "github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client"
)

// logIn logs in as root, for all later commands.
func (o *ownCluster) logIn(n *node) {
	o.t.Helper()
	file := filepath.Join(o.dir, "root.token")
	if err := os.WriteFile(file, []byte(o.root.String()), 0o600); err != nil {
		o.t.Fatal(err)
	}
	o.does(0, "", "login", "-token-file", file, n.HTTP)
}

// does runs a command as the logged-in user, and checks that its output or error contains
// words.
func (o *ownCluster) does(code int, words string, args ...string) {
	o.t.Helper()
	got := runIn(o.t, o.dir, args...)
	if got.code != code || !strings.Contains(got.stdout+got.stderr, words) {
		o.t.Errorf("keyval %s: got %+v, want exit code %d and %q", strings.Join(args, " "), got, code, words)
	}
	if got.code != 0 && strings.Count(got.stderr, "\n") != 1 {
		o.t.Errorf("keyval %s: the error is not one line: %s", strings.Join(args, " "), got.stderr)
	}
}

// After a login, every command runs as that user until the login ends.
func TestLogin(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 1)
	n := o.nodes[0]
	password := filepath.Join(o.dir, "password")
	if err := os.WriteFile(password, []byte("Пароль 1\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	o.does(2, "log in with keyval login", "get", "-endpoints=https://"+n.HTTP, "k")
	o.does(2, "-fingerprint "+o.root.Authority, "login", "-user=ann", "-password-file", password, n.HTTP)
	o.logIn(n)
	o.does(0, "root", "whoami")
	o.does(0, "", "role", "add", "app")
	o.does(0, "", "role", "grant-permission", "-prefix", "app", "readwrite", "app/")
	o.does(0, "", "user", "add", "-roles=app", "-password-file", password, "ann")
	o.does(0, "as ann", "login", "-user=ann", "-password-file", password, n.HTTP)
	o.does(0, "revision", "put", "app/1", "x")
	o.does(1, `ann may not write the key "other"`, "put", "other", "x")
	o.does(0, "app/1", "list", "-endpoints", n.HTTP, "app/")
	host, port, _ := strings.Cut(n.HTTP, ":")
	o.does(0, "ann", "whoami", "-endpoints=https://[::ffff:"+host+"]:"+port) // another address of the same node

	c, err := client.New([]string{"https://" + n.HTTP}, client.Options{Username: "ann", Password: "Пароль 1", TLS: o.root.TLS(), Timeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Put(t.Context(), "app/2", nil); err != nil {
		t.Errorf("a program with the password: %v", err)
	}
	if _, err := c.Get(t.Context(), "other"); !errors.Is(err, client.ErrForbidden) {
		t.Errorf("got %v, want %v", err, client.ErrForbidden)
	}

	// The token is never sent to another server, whatever the name resolves to now.
	elsewhere := startOwn(t, 1)
	o.does(2, "log in with keyval login", "get", "-endpoints=https://"+elsewhere.nodes[0].HTTP, "app/1")

	kept := filepath.Join(o.dir, "kept.json")
	file := filepath.Join(o.dir, ".config", "keyval", "login.json")
	if _, err := os.Stat(file); err != nil {
		t.Skipf("the configuration folder is elsewhere on this system: %v", err)
	}
	if err := os.WriteFile(kept, []byte(readFile(t, file)), 0o600); err != nil {
		t.Fatal(err)
	}
	o.does(0, "logged out", "logout")
	o.does(2, "not logged in", "login", "-list")
	o.does(2, "ann is no longer logged in", "get", "-login", kept, "app/1")
}

// A user with two clusters is told how to reach the other one, and a logout does not switch to it.
func TestLoginsToTwoClusters(t *testing.T) {
	t.Parallel()
	o, other := startOwn(t, 1), startOwn(t, 1)
	other.dir = o.dir // the same user
	here, there := o.nodes[0].HTTP, other.nodes[0].HTTP
	check := func(variable string, code int, export string, args ...string) {
		t.Helper()
		got := launch(t, o.dir, []string{"HOME=" + o.dir, "KEYVAL_ENDPOINTS=" + variable}, args...).result(t)
		_, line, _ := strings.Cut(got.stderr, "export KEYVAL_ENDPOINTS=")
		if line, _, _ = strings.Cut(line, "\n"); got.code != code || line != export {
			t.Errorf("KEYVAL_ENDPOINTS=%s keyval %s: got %+v, want exit code %d and the export of %q", variable, strings.Join(args, " "), got, code, export)
		}
	}
	other.logIn(other.nodes[0])
	o.logIn(o.nodes[0])
	login := []string{"login", "-token-file", filepath.Join(o.dir, "root.token"), here}
	check(there, 0, "https://"+here, login...)
	check(here, 0, "", login...)
	check(here, 0, "", "logout")
	check(here, 2, "", "logout")
	check("", 2, "", "put", "k", "v")
	check(there, 0, "", "put", "k", "v")

	check(here, 0, "", login...)
	check("https://"+here, 0, "http://"+here, "secure", "-off")
	check(there, 0, "https://"+here, "secure", "-endpoints", here)
}

// A login at one member is valid for any other members, in the form that keyval members prints.
func TestLoginIsValidAtEveryMember(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3)
	o.logIn(o.nodes[0])
	second, third := o.nodes[1].HTTP, o.nodes[2].HTTP
	for _, endpoints := range []string{second, second + "," + third, "https://" + second + ",https://" + third} {
		o.does(0, "revision", "put", "-endpoints", endpoints, "k", "v")
	}
}

// A login learns of the members that join after it.
func TestLoginOutlivesFirstNode(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 1)
	first := o.nodes[0]
	o.logIn(first)
	for range 2 {
		o.node().start("-join", first.HTTP, "-join-token-file", o.join)
	}
	o.members(o.nodes...)
	timeout := "-timeout=" + patience.String()
	await(t, "the login to have all members", func() error {
		o.does(0, "revision", "put", timeout, "k", "v")
		if got := runIn(t, o.dir, "login", "-list").stdout; strings.Count(got, "https://") != len(o.nodes) {
			return errors.New(got)
		}
		return nil
	})
	kill9(first)
	if got := launch(t, o.dir, []string{"HOME=" + o.dir, "KEYVAL_ENDPOINTS=" + first.HTTP}, "get", timeout, "k").result(t); got.stdout != "v" {
		t.Errorf("with only the first node's address: got %+v", got)
	}

	elsewhere := t.TempDir() // another operator's home
	for _, args := range [][]string{
		{"login", "-token-file", filepath.Join(o.dir, "root.token"), o.nodes[1].HTTP},
		{"members", "remove", timeout, first.ID},
	} {
		if got := runIn(t, elsewhere, args...); got.code != 0 {
			t.Fatalf("keyval %s: got %+v", args[0], got)
		}
	}
	await(t, "status to forget the removed member", func() error {
		if got := runIn(t, o.dir, "status"); got.code != 0 {
			return errors.New(got.stderr)
		}
		return nil
	})
}

// A cluster that was recreated at the same address is a different cluster, and is not sent the token.
func TestLoginIsNotSentToRecreatedCluster(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 1)
	n := o.nodes[0]
	o.logIn(n)
	kill9(n)
	if err := os.RemoveAll(n.Dir); err != nil {
		t.Fatal(err)
	}
	n.start("-secure")
	o.does(2, "from a different CA than at login", "get", "k")
	o.does(2, "keyval login https://"+n.HTTP, "get", "k")
	o.does(2, "has changed since the last login", "login", "-user=root", n.HTTP)
	o.does(0, "as root", "login", "-token-file", own.Folder(n.security()).RootToken(), n.HTTP)
	o.does(0, "revision", "put", "k", "v")
}

// After a login, the commands work as they do without authentication.
func TestCommandLineAfterLogin(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3, fast...)
	o.logIn(o.nodes[1])
	testCommandLine(t, o.cluster)
}

// After a rotation, commands name it as the reason why a login no longer works.
func TestLoginAfterRotation(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 1)
	n := o.nodes[0]
	o.logIn(n)
	await(t, "the rotation", func() error {
		got := run(t, "cert", "rotate", "-endpoints", n.HTTP, n.Dir)
		if got.code != 0 {
			return errors.New(got.stderr)
		}
		if !strings.Contains(got.stdout, "no longer work") {
			t.Errorf("got %q, want a warning about token files", got.stdout)
		}
		return nil
	})
	const reason = "has rotated its CA"
	o.does(2, reason, "login", "-user=root", n.HTTP)
	o.does(2, reason, "login", "-token-file", filepath.Join(o.dir, "root.token"), n.HTTP)
	if got := runIn(t, o.dir, "doctor"); got.code != 1 || !strings.Contains(got.stdout, reason) {
		t.Errorf("doctor: got %+v, want exit code 1 and %q", got, reason)
	}
	if got := runIn(t, o.dir, "doctor", "-timeout="+patience.String(), n.Dir); !strings.Contains(got.stdout, "checked "+n.ID) {
		t.Errorf("doctor with the node's directory: got %+v, want a report on %s", got, n.ID)
	}
	kill9(n)
	if got := runIn(t, o.dir, "doctor", "-timeout="+patience.String(), n.Dir); got.code != 1 || !strings.Contains(got.stdout, "(no-answer)") {
		t.Errorf("doctor with the directory of a dead node: got %+v, want exit code 1 and no-answer", got)
	}
}
