package cli

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsnap"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/core/fsm"
)

// callEtcd makes a call of etcd's API, which alone enables authentication without TLS.
func callEtcd(t *testing.T, node server.Config, path, body string) {
	t.Helper()
	resp, err := http.Post("http://"+node.HTTPAddr+"/v3/auth/"+path, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if err := resp.Body.Close(); err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: got %s, %v", path, resp.Status, err)
	}
}

// serveWithAdmins starts an open node whose users have the role root and the password "secret".
func serveWithAdmins(t *testing.T, names ...string) server.Config {
	t.Helper()
	node := serveInMemory(t)
	for _, name := range names {
		hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
		if err != nil {
			t.Fatal(err)
		}
		callEtcd(t, node, "user/add", fmt.Sprintf(`{"name":%q,"hashedPassword":%q}`, name, base64.StdEncoding.EncodeToString(hash)))
		play(t, node, step{"user grant-role " + name + " root", ""})
	}
	return node
}

// serveEnforcing starts a node whose root has only a token. It returns the flag for that login.
func serveEnforcing(t *testing.T) (node server.Config, asRoot string) {
	t.Helper()
	node, dir := serveInMemory(t), t.TempDir()
	token := play(t, node, step{"user add root -no-password -roles root", ""}, step{"token add own -user root", ""})
	if err := os.WriteFile(filepath.Join(dir, "token"), []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
	callEtcd(t, node, "enable", "{}")
	asRoot = " -login '" + filepath.Join(dir, "login") + "'"
	play(t, node, step{"login -token-file '" + filepath.Join(dir, "token") + "' http://" + node.HTTPAddr + asRoot, "as root"})
	return node, asRoot
}

// etcdSnapshot saves a node's state in etcd's format, and returns the file.
func etcdSnapshot(t *testing.T, node server.Config) string {
	t.Helper()
	resp, err := http.Get("http://" + node.HTTPAddr + "/backup")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // it is only read
	state, err := fsm.Restore(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	snapshot, err := etcdsnap.New(t.Context(), state.View(), false)
	if err != nil {
		t.Fatal(err)
	}
	var content strings.Builder
	if _, err := snapshot.WriteTo(&content); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "snapshot.db")
	if err := os.WriteFile(file, []byte(content.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestPartialImportChangesAccessOnlyOnRequest(t *testing.T) {
	t.Chdir(t.TempDir())
	source := serveWithAdmins(t, "root", "former")
	play(t, source, step{"put team/color green", ""})
	node, asRoot := serveEnforcing(t)
	from := "import -from-etcd '" + etcdSnapshot(t, source) + "'" + asRoot
	unchanged := step{"user list -o json" + asRoot, `^\{"name":"root","roles":\["root"\],"has_password":false\}\n$`}
	for _, flags := range []string{" -merge -dry-run", " -prefix team/", " -merge", " -merge -prefix team/", " -replace -prefix team/", " -replace -access=false"} {
		play(t, node, step{from + flags, "(?s)user former does not get: account.*changes no access"}, unchanged)
	}
	const gains = "(?s)user former gains: account, role root, the source's password.*user root gains: the source's password"
	play(t, node, step{from + " -replace -dry-run", gains},
		step{from + " -merge -access -dry-run -o json", gains + `.*"name":"former","change":"gains"`}, unchanged,
		step{from + " -merge -access", gains + ".*imported 1 user and 0 roles, and 1 password"},
		step{from + " -replace", "compared with etcd: equal"})
}

// A second import keeps what etcd has revoked since the first, so it must not report equality.
func TestImportComparesUsers(t *testing.T) {
	t.Chdir(t.TempDir())
	source, node := serveWithAdmins(t, "former"), serveInMemory(t)
	play(t, source, step{"put color green", ""})
	from := "import -replace -from-etcd http://" + source.HTTPAddr
	play(t, node, step{from, "(?s)user former gains.*passwords were not compared.*etcd: equal"})
	play(t, source, step{"user delete former", ""})
	play(t, node, step{from + " -dry-run", "user former keeps: account, role root"},
		step{from, "(?s)user former keeps.*etcd: same keys and leases.*access differs for user former"})
}

func TestRestoreNamesAccess(t *testing.T) {
	t.Chdir(t.TempDir())
	node, file := serveWithAdmins(t, "anna", "former"), " '"+filepath.Join(t.TempDir(), "backup")+"'"
	play(t, node, step{"token add ci -user anna", ""}, step{"token add leaked -user anna", ""}, step{"backup" + file, ""},
		step{"token revoke 4", ""}, step{"user delete former", ""}, step{"user add new -no-password", ""})
	const changes = `(?s)user anna gains: token 4 \(leaked\)\nkeyval: access: user former gains: account.*user new loses: account`
	play(t, node, step{"restore" + file, "(?s)user former does not get: account.*user new keeps: account.*stay unchanged"},
		step{"restore -access -dry-run" + file, changes}, step{"restore -access" + file, changes},
		step{"restore -access -o json" + file, `"access_changes":\[\]`})
}

func TestUndoOutlastsTheLogin(t *testing.T) {
	t.Chdir(t.TempDir())
	dir := t.TempDir()
	file := func(name string) string { return " '" + filepath.Join(dir, name) + "'" }
	staging, asStaging := serveEnforcing(t)
	play(t, staging, step{"backup" + file("wrong") + asStaging, ""})
	node, asRoot := serveEnforcing(t)
	play(t, node, step{"put where production" + asRoot, ""}, step{"backup" + file("own") + asRoot, ""},
		step{"restore -access -o json -save" + file("needless") + file("own") + asRoot, `"access_changes":\[\]`},
		step{"restore -access -dry-run" + file("wrong") + asRoot, "(?s)ends your login.*a login for the undo"})
	output := play(t, node, step{"restore -access -save" + file("saved") + file("wrong") + asRoot, `user root gains: token 2 \(own\), token 3 \(undo\)`})
	undo := regexp.MustCompile(`(?m)^ +keyval (restore .*)`).FindStringSubmatch(output)
	if undo == nil {
		t.Fatalf("no undo was printed: %s", output)
	}
	const refused = "(?s)no longer logged in.*exit code 2"
	play(t, node, step{"get where" + asRoot, refused},
		step{strings.Replace(undo[1], "localhost:11000", node.HTTPAddr, 1), "restored 1 key"},
		step{"get where" + asRoot, "production"}, step{"get where -login" + file("saved.login"), refused})
}

func TestRestoreSaysToRenewJoinTokens(t *testing.T) {
	t.Chdir(t.TempDir())
	node, file := serveWithAdmins(t, "anna"), " '"+filepath.Join(t.TempDir(), "backup")+"'"
	const advice = "keyval token join"
	play(t, node, step{"token join", ""}, step{"backup" + file, ""})
	needless := play(t, node, step{"restore" + file, ""})
	play(t, node, step{"restore -access -dry-run" + file, advice}, step{"restore -access" + file, advice})
	if needless += play(t, node, step{"restore -access" + file, ""}); strings.Contains(needless, advice) {
		t.Errorf("a restore that revokes no join token printed %s", needless)
	}
}

func TestRevokeNamesLaterTokens(t *testing.T) {
	node, asRoot := serveEnforcing(t)
	play(t, node, step{"user add anna -no-password" + asRoot, ""}, step{"token add earlier -user anna" + asRoot, ""},
		step{"token add leaked -user anna" + asRoot, ""}, step{"token add other" + asRoot, ""}, step{"token add later -user anna" + asRoot, ""})
	for _, c := range []struct{ id, want string }{{"5", `"later"`}, {"2", `"other"`}} { // 2 is the command's own
		if got := play(t, node, step{"token revoke " + c.id + asRoot, c.want}); strings.Count(got, "still works") != 1 {
			t.Errorf("revoking %s: got %s, want only %s", c.id, got, c.want)
		}
	}
}
