//go:build long

package pages

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// startSecured starts a node that requires a login, and returns its address and the file with root's
// token. asRoot runs a keyval command against it, and returns its output.
func startSecured(t *testing.T) (address, rootToken string, asRoot func(args ...string) string) {
	t.Helper()
	_, address, rootToken, asRoot = startSecuredProcess(t)
	return address, rootToken, asRoot
}

// startSecuredProcess is like startSecured, and also returns the node's process.
func startSecuredProcess(t *testing.T) (node *harness.Process, address, rootToken string, asRoot func(args ...string) string) {
	t.Helper()
	needBrowser(t)
	dir := t.TempDir()
	data, login := filepath.Join(dir, "node"), filepath.Join(dir, "login")
	addr := harness.Addr(t)
	node = startNode(t, "-secure", "-id", "node0", "-haddr", addr, "-raddr", harness.Addr(t), data)
	address, rootToken = "https://"+addr, filepath.Join(data, "security", "root.token")
	harness.Await(t, "a login", func() error {
		return command(dir, harness.Program(t), "login", "-login", login, "-token-file", rootToken, address)
	})
	return node, address, rootToken, func(args ...string) string {
		t.Helper()
		cmd := exec.Command(harness.Program(t), append([]string{"-timeout=" + waitLimit.String()}, args...)...)
		cmd.Env = harness.Env("KEYVAL_LOGIN=" + login)
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%v: %v: %s", args, err, &stderr)
		}
		return string(out)
	}
}

// A user logs in, sees what is allowed, and logs out. No script can read the cookie.
func TestLogin(t *testing.T) {
	t.Parallel()
	address, rootToken, asRoot := startSecured(t)
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("correct horse"), 0o600); err != nil {
		t.Fatal(err)
	}
	asRoot("put", "web/port", "8080")
	asRoot("put", "secret", "1")
	asRoot("role", "add", "web")
	asRoot("role", "grant-permission", "-prefix", "web", "read", "web/")
	for _, key := range []string{"app/own/a", "app/own/b/c", "app/other", "motd", "motd2"} {
		asRoot("put", key, "1")
	}
	asRoot("role", "grant-permission", "-prefix", "web", "readwrite", "app/own/")
	asRoot("role", "grant-permission", "web", "read", "motd")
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
	p.sees("1 key in total")
	p.sees("anna")
	const stored = "[document.cookie, ...Object.keys(localStorage), ...Object.keys(sessionStorage)].join('')"
	if got := p.eval(stored); got != "keyval-login-key:/" {
		t.Errorf("a script can read %v, want only the key of the cookie", got)
	}
	checkLimitedUser(p, asRoot)
	p.eval("location.hash = '#/cluster'")
	p.sees("Leader")
	const maintenance = "[...document.querySelectorAll('button')].some((b) => b.innerText === 'Download a backup')"
	p.until("what needs a right is not offered", "!"+maintenance)
	p.click("Log out")
	p.until("the login form is shown", "document.querySelector('input[type=password]')")
	if got := p.eval(stored); got != "" {
		t.Errorf("after the logout, a script can read %v", got)
	}

	token, err := os.ReadFile(rootToken)
	if err != nil {
		t.Fatal(err)
	}
	p.enter("input[autocomplete=username]", "root") // a token needs no name, but tolerates one
	p.enter("input[type=password]", string(token))
	p.click("Log in")
	p.sees("root")
	p.until("root may make a backup", maintenance)
	p.click("Log out")
	p.until("the token is forgotten", "document.querySelector('input[type=password]')")
	asRoot("get", "secret") // with the same token
}

// checkLimitedUser visits all views as a user who may read web/ and motd, and write app/own/. The page must
// show those keys, and send no request that is refused.
func checkLimitedUser(p *tab, asRoot func(args ...string) string) {
	p.Helper()
	p.emulate(1280, "light")
	p.eval("performance.clearResourceTimings()")
	for _, c := range []struct {
		address, shows, entries string
		buttons                 []string
	}{
		{"keys/?key=motd", "Read-only", "app/ motd web/", []string{"New key"}},
		{"keys/app%2F?key=secret", "You do not have permission to read this key.", "own/", []string{"New key"}},
		{"keys/app%2Fown%2F?key=app%2Fown%2Fa", "revision", "a b/", []string{"New key", "Edit", "Delete"}},
		{"keys/web%2F?key=web%2Fport", "8080", "port", nil},
		{"keys/?find=o", "4 matches in 4 keys", "app/own/a app/own/b/c motd web/port", []string{"New key"}},
		{"keys/secret", "You do not have permission to read keys with this prefix.", "", nil},
		{"timeline?prefix=motd", "require the metrics permission", "", nil},
		{"timeline?prefix=web%2F", "by root", "", nil},
		{"timeline?prefix=app%2Fown%2F", "app/own/b/c", "", []string{"Revert", "Revert all"}},
		{"timeline?prefix=secret", "You do not have permission to read keys with this prefix.", "", nil},
		{"leases", "You have no leases.", "", nil},
		{"watch", "Live", "", nil},
	} {
		p.eval("location.hash = " + quote("#/"+c.address))
		p.sees(c.shows)
		p.until(c.address+" lists "+c.entries, "[...document.querySelectorAll('.entries a')].map((a) => a.innerText).join(' ') === "+quote(c.entries))
		for _, name := range []string{"New key", "Edit", "Delete", "Revert", "Revert all"} {
			if got, want := p.hasButton(name), slices.Contains(c.buttons, name); got != want {
				p.Errorf("%s offers %s: got %v, want %v", c.address, name, got, want)
			}
		}
		if c.shows == "Read-only" {
			p.checkAccess("a limited user")
			p.picture("limited user")
		}
	}
	eventually(p.T, "the watch shows a change", func() bool { // its last stream may still be connecting
		asRoot("put", "web/new", "1")
		return p.eval("document.body.innerText.includes('web/new')") == true
	})
	if got := p.eval("performance.getEntriesByType('resource').filter((r) => r.responseStatus === 403).map((r) => r.name).join()"); got != "" {
		p.Errorf("the node refused %v", got)
	}
}

// joinSecured adds a follower to the cluster at leader, and returns its address once it serves.
func joinSecured(t *testing.T, leader, joinToken string) string {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "token")
	if err := os.WriteFile(file, []byte(joinToken), 0o600); err != nil {
		t.Fatal(err)
	}
	addr := harness.Addr(t)
	node := startNode(t, "-id", "node1", "-nonvoter", "-haddr", addr, "-raddr", harness.Addr(t),
		"-join", leader, "-join-token-file", file, filepath.Join(dir, "node"))
	harness.Await(t, "the follower to serve", func() error { return node.Says("keyval node node1 serves") })
	return "https://" + addr
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	harness.Await(t, strconv.Quote(what), func() error {
		if !condition() {
			return errors.New("not yet")
		}
		return nil
	})
}

func (p *tab) logIn(name, password string) {
	p.Helper()
	p.enter("input[autocomplete=username]", name)
	p.enter("input[type=password]", password)
	p.click("Log in")
	p.sees("Log out")
}

// A node without a leader cannot check a login that is newer than its state, but accepts a token that it knows.
func TestReplaceUncheckedLogin(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	// A login at a cluster that has assigned more ids looks like a newer one.
	other, _, asRoot := startSecured(t)
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("correct horse"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		asRoot("token", "join")
	}
	asRoot("user", "add", "-password-file", password, "anna")
	p := open(t, other+"/ui/")
	p.logIn("anna", "correct horse")
	key := p.eval("import('./api.js').then((api) => api.loginKey())").(string)

	node, leader, rootToken, asRoot := startSecuredProcess(t)
	token, err := os.ReadFile(rootToken)
	if err != nil {
		t.Fatal(err)
	}
	p = open(t, joinSecured(t, leader, asRoot("token", "join"))+"/ui/")
	p.logIn("", strings.TrimSpace(string(token)))
	node.Kill()
	p.eval("import('./api.js').then((api) => api.storeLoginKey(" + quote(key) + "))")
	do(p, chromedp.Reload())
	p.sees("too old to check this token")
	p.picture("unchecked login")
	p.click("Log in")
	p.logIn("", strings.TrimSpace(string(token)))
	p.sees("via node1")
}

// addAnna adds an administrator whose password is "correct horse".
func addAnna(t *testing.T, asRoot func(args ...string) string) {
	t.Helper()
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("correct horse"), 0o600); err != nil {
		t.Fatal(err)
	}
	asRoot("user", "add", "-roles", "root", "-password-file", password, "anna")
}

func TestTypedTextOutlastsTheLogin(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	address, rootToken, asRoot := startSecured(t)
	addAnna(t, asRoot)
	asRoot("put", "motd", "hello")
	p := open(t, address+"/ui/#/keys/?key=motd")
	p.logIn("anna", "correct horse")
	p.click("Edit")
	p.enter("dialog textarea", "typed")
	p.eval("import('./api.js').then((api) => api.call('/login', {method: 'DELETE'}))") // as in another tab
	p.sees("Log in again to save your changes.")
	p.logIn("anna", "correct horse")
	p.sees("Your changes are not saved yet.")
	p.click("Save")
	p.until("the dialog is closed", "!document.querySelector('dialog')")
	if got := strings.TrimSpace(asRoot("get", "motd")); got != "typed" {
		t.Errorf("got %q, want what was typed", got)
	}

	// Another user never sees the text, whether they log in in this tab or in another.
	token, err := os.ReadFile(rootToken)
	if err != nil {
		t.Fatal(err)
	}
	other := open(t, address+"/ui/#/leases")
	for _, at := range []*tab{p, other} {
		p.click("Edit")
		p.enter("dialog textarea", "a draft")
		other.click("Log out")
		p.sees("Log in again to save your changes.")
		other.sees("Password or token")
		at.logIn("", strings.TrimSpace(string(token)))
		p.until("root sees the key", "document.querySelector('#self').innerText.includes('root') && document.querySelector('.content')")
		if p.eval("import('./dialog.js').then((d) => d.hasUnsavedInput() || Boolean(document.querySelector('dialog')))") != false {
			t.Fatal("the next user has the draft")
		}
		p.click("Log out")
		other.sees("Password or token")
		p.logIn("anna", "correct horse")
	}
}

// A logout that the cluster cannot carry out fails, and keeps the login, so that it can be repeated.
func TestLogoutNeedsAQuorum(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	node, leader, _, asRoot := startSecuredProcess(t)
	addAnna(t, asRoot)
	p := open(t, joinSecured(t, leader, asRoot("token", "join"))+"/ui/")
	p.logIn("anna", "correct horse")
	node.Kill()
	p.click("Log out")
	p.sees("You are not logged out")
	p.checkAccess("a failed logout")
	p.picture("failed logout")
	if got := p.eval("import('./api.js').then((api) => api.call('/login')).then((self) => self.name, String)"); got != "anna" {
		t.Errorf("the browser's login: got %q, want anna", got)
	}
}

// A browser may still have a connection from before the cluster was secured.
func TestPlainHTTPLinksToHTTPS(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	plain := c.Endpoints()[0]
	p := open(t, plain+"/ui/")
	p.sees("Timeline")
	dir := t.TempDir()
	if err := command(dir, harness.Program(t), "secure", "-yes", "-login", filepath.Join(dir, "login"), "-endpoints", plain); err != nil {
		t.Fatal(err)
	}
	secure := strings.Replace(plain, "http://", "https://", 1)
	for _, path := range []string{"/ui/", "/ui/#/cluster", "/#/keys/?key=motd"} {
		do(p, chromedp.Navigate("about:blank")) // a new fragment alone loads nothing
		do(p, chromedp.Navigate(plain+path))
		p.sees("This node requires HTTPS")
		p.checkAccess("the link to HTTPS")
		p.until("there is a link", button(secure+path))
	}
	do(p, chromedp.Navigate(p.eval("document.querySelector('a').href").(string)))
	p.sees("Password or token")
	if got := p.eval("location.hash"); got != "#/keys/?key=motd" {
		t.Errorf("the link leads to %q, want the key", got)
	}
}

// A login at a follower serves reloads, other tabs, writes, watches and downloads. Other ports of the host
// neither disturb it nor can use it.
func TestLoginAtFollower(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	leader, _, asRoot := startSecured(t)
	follower := joinSecured(t, leader, asRoot("token", "join"))
	addAnna(t, asRoot)

	p := open(t, follower+"/ui/#/cluster")
	p.logIn("anna", "correct horse")
	open(t, leader+"/ui/#/cluster").logIn("anna", "correct horse")
	checkOtherPort(t, follower)
	do(p, chromedp.Reload())
	p.sees("Log out")

	second := open(t, follower+"/ui/#/watch/job")
	second.sees("Live")
	p.eval("import('./store.js').then((store) => store.replace('job1', 0, 'forwarded'))")
	second.sees("forwarded")

	checkBackup(p)
	p.click("Log out")
	p.until("the login form is shown", "document.querySelector('input[type=password]')")
	asRoot("put", "job2", "after the logout")
	second.until("the other tab is logged out", "document.querySelector('input[type=password]')")
}

// checkOtherPort visits another server on the host of node, and replays the cookies that it receives.
func checkOtherPort(t *testing.T, node string) {
	t.Helper()
	other := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.Header.Get("Cookie"))
	}))
	t.Cleanup(other.Close)
	p := open(t, other.URL)
	p.sees("keyval-")
	if got := p.eval("JSON.stringify(localStorage)"); got != "{}" {
		t.Errorf("the other port can read %v", got)
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, node+"/status", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Cookie", p.eval("document.body.innerText").(string))
	client := other.Client()
	client.Transport.(*http.Transport).TLSClientConfig.InsecureSkipVerify = true // the test started the node
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	if _ = resp.Body.Close(); resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("with the cookies: got %d, want 401", resp.StatusCode)
	}
	// The browser adds the cookies here. The 401 must not delete them.
	p.eval("fetch(" + quote(node+"/status") + ", {mode: 'no-cors', credentials: 'include'}).then(() => 0, () => 0)")
}

// checkBackup downloads a backup from the cluster view, and has keyval verify it.
func checkBackup(p *tab) {
	p.Helper()
	dir := p.TempDir()
	call(p, cdpbrowser.SetDownloadBehavior, cdpbrowser.SetDownloadBehaviorParams{Behavior: "allow", BrowserContextID: profile(p.T), DownloadPath: dir})
	p.click("Download a backup")
	p.click("Download")
	var saved []string
	eventually(p.T, "the backup is saved", func() bool {
		saved, _ = filepath.Glob(filepath.Join(dir, "keyval-*.backup")) // the pattern is valid
		return len(saved) == 1
	})
	if err := command(dir, harness.Program(p.T), "backup", "verify", saved[0]); err != nil {
		p.Error(err)
	}
}
