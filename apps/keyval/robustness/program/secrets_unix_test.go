//go:build unix && long

package program_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

// secrets maps texts that must appear in no output to their descriptions.
type secrets map[string]string

// lookIn fails the test if text contains a secret. It reports only the location.
func (s secrets) lookIn(t *testing.T, where, text string) {
	t.Helper()
	for secret, what := range s {
		if at := strings.Index(text, secret); at >= 0 {
			from := max(strings.LastIndexByte(text[:at], '\n')+1, at-200)
			t.Errorf("%s has %s, behind %q", where, what, text[from:at])
		}
	}
}

// secrets returns the secrets that a cluster's nodes and users present.
func (o *ownCluster) secrets() secrets {
	o.t.Helper()
	all := secrets{random(o.root.Secret): "the token of root", random(strings.TrimSpace(readFile(o.t, o.join))): "the token for machines that join"}
	for _, n := range o.nodes {
		keys, err := filepath.Glob(filepath.Join(n.security(), "*.key"))
		if err != nil || len(keys) == 0 {
			o.t.Fatalf("%s has the keys %v, %v", n.ID, keys, err)
		}
		for _, key := range keys {
			all[strings.Split(readFile(o.t, key), "\n")[1]] = "the private key " + filepath.Base(key) + " of " + n.ID
		}
	}
	return all
}

// random returns the secret part of a token.
func random(token string) string { return token[strings.LastIndexByte(token, '_')+1:] }

// No secret appears in logs, error messages, stack traces, the process list, or on disk outside
// the secrets folder. The secrets are sent to every endpoint, as valid and as invalid input.
func TestSecretsAreNowhere(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 2, "-log-level=debug", "-audit-log=stderr")
	o.nodes[1].awaitAuthorityKey()
	all := o.secrets()
	const password, wrong, next = "Vogelflug-7-Quitte", "Nebelhorn-3-Distel", "Kupferdach-5-Amsel"
	for _, p := range []string{password, wrong, next} {
		all[p] = "a password"
		all[base64.StdEncoding.EncodeToString([]byte("anna:"+p))] = "a password in base64"
	}
	n := o.nodes[0]
	if a := n.ask(http.MethodPost, "/users", `{"name":"anna","password":"`+password+`"}`); a.status != http.StatusOK {
		t.Fatal(a)
	}
	login := n.ask(http.MethodPost, "/login", `{"name":"anna","password":"`+password+`"}`)
	var token api.Token
	if err := json.Unmarshal([]byte(login.body), &token); err != nil || token.Secret == "" {
		t.Fatalf("logging in is answered %v", login)
	}
	all[random(token.Secret)] = "the token of a login"

	o.everyCommand(all, password, wrong) // first, because the calls' failed logins cause throttling
	o.everyCall(all, token.Secret, password, wrong, next)

	for _, n := range o.nodes {
		for _, arg := range n.Cmd.Args {
			all.lookIn(t, "the command line of "+n.ID, arg)
		}
		if err := n.Cmd.Process.Signal(syscall.SIGQUIT); err != nil { // it exits with the stacks of all goroutines
			t.Fatal(err)
		}
		n.Code(t)
		if !strings.Contains(n.Stderr.String(), "goroutine ") || !strings.Contains(n.Stderr.String(), `"event":"login_failed"`) {
			t.Errorf("%s logged neither a stack nor who failed to log in", n.ID)
		}
		all.lookIn(t, "the output of "+n.ID, n.Printed())
		err := filepath.WalkDir(n.Dir, func(path string, d fs.DirEntry, err error) error {
			if d.IsDir() && path == n.security() {
				return filepath.SkipDir
			}
			if err == nil && d.Type().IsRegular() {
				all.lookIn(t, path, readFile(t, path))
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
}

// everyCall sends a user's secrets to every endpoint.
func (o *ownCluster) everyCall(all secrets, token, password, wrong, next string) {
	t := o.t
	t.Helper()
	var described struct {
		Paths map[string]map[string]json.RawMessage
	}
	if err := json.Unmarshal([]byte(o.nodes[0].ask(http.MethodGet, "/openapi.json", "").body), &described); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/certificate", "/certificate/key"} {
		described.Paths[path] = map[string]json.RawMessage{"post": nil}
	}
	const cookie = "keyval-login="
	basic := func(p string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte("anna:"+p)) }
	shown := []http.Header{
		{"Authorization": {"Bearer " + o.root.Secret}},
		{"Authorization": {"Bearer " + o.root.Secret + "x"}},
		{"Authorization": {"Bearer " + o.root.String()}},
		{"Authorization": {o.root.Secret}},
		{"Authorization": {basic(password)}},
		{"Authorization": {basic(wrong)}},
		{"Authorization": {"Basic " + wrong}},
		{"Authorization": {"Bearer " + random(strings.TrimSpace(readFile(t, o.join)))}},
		{"Cookie": {cookie + token}},
		{"Cookie": {cookie + token + "x"}, api.HeaderLoginKey: {token}},
	}
	bodies := []string{
		`{"name":"anna","password":"` + wrong + `"}`,
		`{"password":"` + next + `","current":"` + wrong + `"}`,
		`{"password":["` + next + `"]}`,
		`{"password":"` + next + `"`,
		`{"password":"` + next + `","password":"` + wrong + `"}`,
		`"` + next + `"`, next,
		`{"name":"` + strings.Repeat("x", 300) + `","password":"` + next + `"}`,
		`{"enforced":"` + next + `","goal":"` + next + `","key":"` + next + `"}`,
	}
	by := &http.Client{Transport: &http.Transport{TLSClientConfig: o.root.TLS()}}
	defer by.CloseIdleConnections()
	asked := 0
	for path, calls := range described.Paths {
		for method := range calls {
			method = strings.ToUpper(method)
			if !slices.Contains([]string{"GET", "PUT", "POST", "PATCH", "DELETE"}, method) {
				continue // parameters shared by the path's methods
			}
			name := "anna"
			if method == http.MethodDelete {
				name = "carl" // anna is still needed
			}
			target := strings.NewReplacer("{name}", name, "{key}", "a", "{role}", "none", "{id}", "999").Replace(path)
			sent := []string{""} // a key's value is not a secret
			if first, _, _ := strings.Cut(path[1:], "/"); method != http.MethodGet && !slices.Contains([]string{"key", "txn", "stream"}, first) {
				sent = append(sent, bodies...)
			}
			for i, header := range shown {
				for j, body := range sent {
					if i > 0 && j > 0 { // bodies matter only for an authenticated client
						break
					}
					asked++
					said := o.say(by, o.nodes[asked%2], method, target, header, body)
					all.lookIn(t, fmt.Sprintf("the answer to %s %s", method, path), said)
				}
			}
			all.lookIn(t, "the answer to "+path, o.say(by, o.nodes[0], method, target+"?token="+token+"&password="+password, shown[0], ""))
		}
	}
	if asked < 500 {
		t.Errorf("only %d requests were sent", asked)
	}
}

// say sends a request and returns the response, or as much of it as arrives quickly.
func (o *ownCluster) say(by *http.Client, n *node, method, target string, header http.Header, body string) string {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(o.t.Context(), patience)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, "https://"+n.HTTP+target, strings.NewReader(body))
	if err != nil {
		o.t.Fatal(err)
	}
	r.Header = header
	resp, err := by.Do(r)
	if err != nil {
		o.t.Fatalf("%s %s at %s: %v", method, target, n.ID, err)
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	said := fmt.Sprint(resp.Status, resp.Header)
	if strings.HasPrefix(target, "/watch") && resp.StatusCode == http.StatusOK {
		return said // an endless stream
	}
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		o.t.Fatalf("%s %s at %s: %v", method, target, n.ID, err)
	}
	return said + string(text)
}

// everyCommand passes secrets to the commands that accept them.
func (o *ownCluster) everyCommand(all secrets, password, wrong string) {
	t := o.t
	t.Helper()
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text+"\r\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	right, bad, root := file("right", password), file("wrong", wrong), file("root", o.root.String())
	garbled := file("garbled", o.root.String()+"\n"+wrong)
	at := "https://" + o.nodes[0].HTTP
	for _, c := range []struct {
		args []string
		code int
	}{
		{[]string{"login", "-user=anna", "-fingerprint=" + o.root.Authority, "-password-file=" + right, at}, 0},
		{[]string{"whoami"}, 0},
		{[]string{"login", "-user=anna", "-fingerprint=" + o.root.Authority, "-password-file=" + bad, at}, 2},
		{[]string{"login", "-token-file=" + bad, at}, 2},
		{[]string{"login", "-token-file=" + garbled, at}, 2},
		{[]string{"login", "-token-file=" + root, at}, 0},
		{[]string{"login", "-list", "-o=json"}, 0},
		{[]string{"user", "add", "-password-file=" + bad, "carl"}, 0},
		{[]string{"user", "passwd", "-password-file=" + bad, "carl"}, 0},
		{[]string{"user", "add", "-password-file=" + garbled, "doris"}, 2},
		{[]string{"user", "get", "-o=json", "carl"}, 0},
		{[]string{"token", "list", "-o=json"}, 0},
		{[]string{"status", "-all", "-o=json"}, 0},
		{[]string{"-haddr", freeAddr(t), "-raddr", freeAddr(t), "-join", o.nodes[0].HTTP, "-join-token-file", garbled, "./data"}, 2},
		{[]string{"-log-level=debug", "-haddr", freeAddr(t), "-raddr", freeAddr(t), "-join", o.nodes[0].HTTP, "-join-token-file", root, "./data"}, 1},
		{[]string{"logout"}, 0},
	} {
		got := runIn(t, dir, c.args...)
		if got.code != c.code {
			t.Errorf("keyval %s: got %+v, want exit code %d", strings.Join(c.args, " "), got, c.code)
		}
		all.lookIn(t, "what keyval "+c.args[0]+" prints", got.stdout+got.stderr)
	}
	for _, text := range []string{wrong, o.root.Secret, "x." + o.root.Secret} {
		p := launch(t, dir, []string{"HOME=" + dir, "KEYVAL_JOIN_TOKEN=" + text}, "-join", o.nodes[0].HTTP, "./data")
		if code := p.Code(t); code != 2 {
			t.Errorf("a garbled token in the environment gives exit code %d", code)
		}
		all.lookIn(t, "what a node prints of its environment", p.Printed())
	}
}
