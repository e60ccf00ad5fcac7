//go:build long

package program_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
)

// loginAt logs a user in at n, and returns a function that runs keyval there.
func (o *ownCluster) loginAt(n *node, user *asker) func(line string) result {
	t, home, token := o.t, o.t.TempDir(), o.root
	t.Helper()
	token.Secret = strings.TrimPrefix(user.shows.Get("Authorization"), "Bearer ")
	if err := os.WriteFile(filepath.Join(home, "token"), []byte(token.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	keyval := func(line string) result { return runIn(t, home, strings.Fields(line)...) }
	if got := keyval("login -token-file token https://" + n.HTTP); got.code != 0 {
		t.Fatalf("login: %+v", got)
	}
	return keyval
}

func (n *node) mustAsk(method, path, body string) string {
	n.c.t.Helper()
	got := n.ask(method, path, body)
	if got.status != http.StatusOK {
		n.c.t.Fatalf("%s %s: %v", method, path, got)
	}
	return got.body
}

// The history commands work through a follower, record authors and enforce permissions. All nodes have
// the same history, even after a crash.
func TestHistoryOfASecuredCluster(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3)
	follower := o.follower()
	follower.mustAsk("POST", "/roles", `{"name":"app","permissions":[{"access":"readwrite","prefix":"app/"}]}`)
	follower.mustAsk("POST", "/users", `{"name":"anna","roles":["app"]}`)
	user := o.asker("anna")
	anna, root := o.loginAt(follower, user), o.loginAt(follower, o.asker("root"))
	for _, step := range []struct {
		as   func(string) result
		line string
		code int
		want string
	}{
		{root, "put -m first app/pool 20", 0, "revision 1"},
		{anna, "put -m raise app/pool 40", 0, "revision 2"},
		{anna, "history -p -prefix app/ -since 2h", 0, "by anna: raise\n--- app/pool (r1)"},
		{anna, "get -at r1 app/pool", 0, "20"},
		{anna, "diff -prefix app/ -from r1", 0, "-20\n+40\n"},
		{anna, "history", 1, "anna"},
		{anna, "diff -from r1", 1, "anna"},
		{anna, "revert -all -to r1 -dry-run", 1, "anna"},
		{anna, "revert -all -to r1", 1, "anna"},
		{anna, "purge app/pool", 1, "settings"},
		{anna, "revert -prefix app/ -to r1 -dry-run", 0, "keyval revert -prefix app/ -to r1 -expect 2"},
		{anna, "revert -m undo -prefix app/ -to r1 -expect 2", 0, "revision 3"},
		{anna, "revert -prefix app/ -to r2 -expect 2", 3, `: "app/pool"; to see`},
		{root, "purge app/none", 0, "purged 0 versions"},
	} {
		if got := step.as(step.line); got.code != step.code || !strings.Contains(got.stdout+got.stderr, step.want) {
			t.Errorf("keyval %s: got %+v, want %d and %q", step.line, got, step.code, step.want)
		}
	}
	want := []string{"root first", "anna raise", "anna undo"}
	for _, n := range []*node{o.leader(), follower} {
		want = append(want, writeEachWay(t, n, user)...)
	}

	const target = "/history?consistency=linearizable"
	before := follower.mustAsk("GET", target, "")
	if got := origins(t, before); !slices.Equal(got, want) {
		t.Errorf("got the authors and messages\n%q, want\n%q", got, want)
	}
	for _, crash := range []bool{false, true} {
		if crash {
			kill9(o.nodes...)
			o.startAll(o.nodes...)
		}
		for _, n := range o.nodes {
			n.awaitReady()
			if got := n.mustAsk("GET", target, ""); got != before {
				t.Errorf("%s, after a crash: %v: got\n%s, want\n%s", n.ID, crash, got, before)
			}
		}
	}
}

// writeEachWay makes one change over each path to n, and returns their authors and messages.
func writeEachWay(t *testing.T, n *node, anna *asker) []string {
	t.Helper()
	message := mux.Fields(nil).With(api.HeaderMessage, "streamed")
	for i, status := range []int{
		anna.ask(t, n, mux.Operation{Method: "PUT", Target: "/key/app/a"}),
		anna.onStream(t, n, mux.Operation{Method: "PUT", Target: "/key/app/a", Fields: message}),
		anna.onStream(t, n, mux.Operation{Method: "POST", Target: "/key", Fields: message, Body: []byte(`{"app/a":"1"}`)}),
		anna.ask(t, n, mux.Operation{Method: "POST", Target: "/v3/kv/put", Body: []byte(`{"key":"YXBwL2E="}`)}), // app/a
	} {
		if status != http.StatusOK {
			t.Fatalf("write %d at %s: got %d", i, n.ID, status)
		}
	}
	var lease struct{ ID string }
	if err := json.Unmarshal([]byte(n.mustAsk("POST", "/v3/lease/grant", `{"TTL":600}`)), &lease); err != nil {
		t.Fatal(err)
	}
	n.mustAsk("POST", "/v3/lock/lock", fmt.Sprintf(`{"name":"bG9jaw==","lease":%q}`, lease.ID))
	n.mustAsk("DELETE", "/leases/"+lease.ID, "")
	return []string{"anna ", "anna streamed", "anna streamed", "anna ", "root ", "root "}
}

// origins returns the author and the message of each change, oldest first.
func origins(t *testing.T, body string) (all []string) {
	t.Helper()
	var page api.History
	if err := json.Unmarshal([]byte(body), &page); err != nil {
		t.Fatal(err)
	}
	for _, c := range slices.Backward(page.Changes) {
		all = append(all, c.Author+" "+c.Message)
	}
	return all
}

// A revert is not limited to the size of a transaction.
func TestRevertOfManyKeys(t *testing.T) {
	t.Parallel()
	const keys, perWrite = 100_000, 20_000
	c := startCluster(t, "", 3)
	for from := 0; from < keys; from += perWrite {
		batch := map[string]string{}
		for i := from; i < from+perWrite; i++ {
			batch[fmt.Sprintf("many/%06d", i)] = fmt.Sprint(i)
		}
		body, _ := json.Marshal(batch) // strings always marshal
		c.nodes[0].mustAsk("POST", "/key", string(body))
	}
	c.keyval("del", "-prefix", "many/")
	if got, want := c.keyval("revert", "-prefix", "many/", "-to", "r5"), "reverted 100000 keys to r5"; !strings.HasPrefix(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	c.awaitKey("many/099999", "99999", c.nodes...)
	c.awaitSameState()
	if got := c.keyval("diff", "-from", "r5"); got != "" {
		t.Errorf("got the differences %.200q, want none", got)
	}
}

// The history shows a restore, and rejects times that the restore discarded.
func TestHistoryAcrossARestore(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 1)
	keyval := o.loginAt(o.leader(), o.asker("root"))
	for _, step := range []struct {
		line string
		code int
		want string
	}{
		{"put -m first price 10", 0, "revision 1"},
		{"backup old", 0, ""},
		{"put price 20", 0, "revision 2"},
		{"restore old", 0, "at revision 3"},
		{"put price 30", 0, "revision 4"},
		{"history price", 0, "r3        root    restored  (all)"},
		{"history -p", 0, "+30\n\nr3 at "},
		{"history -o json", 0, "(r1); any changes in between are lost"},
		{"get -at r2 price", 1, "the restore or recovery at revision 3 discarded"},
		{"revert price -to r2 -partial", 1, "the restore or recovery at revision 3 discarded"},
		{"revert price -to r1 -expect 1", 3, "was restored or recovered"},
		{"revert price -to r1 -partial -dry-run", 0, "keyval revert -to r1 -expect 4 -endpoints "},
		{"revert price -to r1 -expect 4", 0, "reverted 1 key"},
	} {
		if got := keyval(step.line); got.code != step.code || !strings.Contains(got.stdout+got.stderr, step.want) {
			t.Errorf("keyval %s: got %+v, want %d and %q", step.line, got, step.code, step.want)
		}
	}
}
