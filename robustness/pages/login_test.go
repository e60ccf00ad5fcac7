//go:build long

package pages

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

// startSecured starts a node that serves nobody who has not logged in, and returns its address and the file with
// the token of root. As root calls a command of keyval that talks to it.
func startSecured(t *testing.T) (address, rootToken string, asRoot func(args ...string)) {
	t.Helper()
	needBrowser(t)
	dir := t.TempDir()
	data, login := filepath.Join(dir, "node"), filepath.Join(dir, "login")
	addrs, err := fleet.FreeAddrs(2)
	if err != nil {
		t.Fatal(err)
	}
	node, err := fleet.Start(filepath.Join(dir, "log"), keyval, "-secure", "-id", "node0", "-haddr", addrs[0], "-raddr", addrs[1], data)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(node.Kill)
	address, rootToken = "https://"+addrs[0], filepath.Join(data, "security", "root.token")
	for end := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		out, err := exec.Command(keyval, "login", "-login", login, "-token-file", rootToken, address).CombinedOutput()
		if err == nil {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("%v: %s", err, out)
		}
	}
	return address, rootToken, func(args ...string) {
		t.Helper()
		cmd := exec.Command(keyval, args...)
		cmd.Env = append(os.Environ(), "KEYVAL_LOGIN="+login)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
	}
}

// Somebody logs in, sees what is allowed, and logs out. No script can read the cookie.
func TestLogin(t *testing.T) {
	address, rootToken, asRoot := startSecured(t)
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("correct horse"), 0o600); err != nil {
		t.Fatal(err)
	}
	asRoot("put", "web/port", "8080")
	asRoot("put", "secret", "1")
	asRoot("role", "add", "web")
	asRoot("role", "grant-permission", "-prefix", "web", "read", "web/")
	asRoot("user", "add", "-roles", "web", "-password-file", password, "anna")

	p := open(t, address+"/ui/#/keys/web%2F")
	p.enter("input[autocomplete=username]", "anna")
	p.enter("input[type=password]", "wrong")
	p.click("Log in")
	p.until("a wrong password is refused", "document.querySelector('.login .notice')")
	p.checkAccess("login")
	p.picture("login")
	p.enter("input[type=password]", "correct horse")
	p.click("Log in")
	p.sees("1 key in all")
	p.sees("anna")
	const stored = "[document.cookie, ...Object.keys(localStorage), ...Object.keys(sessionStorage)].join('')"
	if got := p.eval(stored); got != "keyval-login-key:/" {
		t.Errorf("a script can read %v, want only the key of the cookie", got)
	}
	p.eval("location.hash = '#/keys/'")
	p.until("keys of others are refused", "document.querySelector('.browse .notice')")
	p.eval("location.hash = '#/cluster'")
	p.sees("node0")
	const maintenance = "[...document.querySelectorAll('button')].some((b) => b.innerText === 'Make a backup')"
	p.until("what needs a right is not offered", "!"+maintenance)
	p.click("Log out")
	p.until("one has to log in again", "document.querySelector('input[type=password]')")
	if got := p.eval(stored); got != "" {
		t.Errorf("after the logout, a script can read %v", got)
	}

	token, err := os.ReadFile(rootToken)
	if err != nil {
		t.Fatal(err)
	}
	p.enter("input[type=password]", string(token))
	p.click("Log in")
	p.sees("root")
	p.until("root may make a backup", maintenance)
	p.click("Log out")
	p.until("the token is forgotten", "document.querySelector('input[type=password]')")
	asRoot("get", "secret") // with the same token
}
