//go:build long

package program_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
)

// Commands that change how clients connect prompt for confirmation at a terminal, and only warn in a
// script.
func TestSecurePromptsAtTerminal(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "bolt", 1)
	addr := c.nodes[0].HTTP
	term := openTerminal(t, c)
	do := func(command, answer string, want ...string) {
		t.Helper()
		term.shows("ready> ")
		term.types(`"$KEYVAL" ` + command + "; echo code=$?\n")
		if answer != "" {
			term.shows("(yes/no): ")
			term.types(answer)
		}
		for _, text := range want {
			term.shows(text)
		}
	}
	do("secure", "no\n", "nothing was changed", "code=2")
	do("secure", "\n", "nothing was changed", "code=2")
	do("access enable", "no\n", "nothing was changed", "code=2")
	c.nodes[0].put("still", "open")
	do("secure", "yes\n", "keyval login -fingerprint ", "https://"+addr, "the cluster is secured", "code=0")
	do("access disable", "no\n", "nothing was changed", "code=2")
	do("secure -off", "no\n", "nothing was changed", "code=2")

	for _, flags := range []string{addr, "http://" + addr, "https://" + addr, addr + " -ca " + c.nodes[0].security() + "/ca.crt"} {
		for _, command := range []string{"members", "status", "doctor"} {
			got := run(t, append([]string{command, "-endpoints"}, strings.Fields(flags)...)...)
			if want := "keyval login https://" + addr; got.code == 0 || !strings.Contains(got.stdout+got.stderr, want) {
				t.Errorf("%s -endpoints %s without a login: got %+v, want a failure with %q", command, flags, got, want)
			}
		}
	}

	do("access disable </dev/null", "", "warning: this turns off authentication", "code=0")
	do("secure -off -yes", "", "warning: this turns off TLS", "http://"+addr, "the cluster is open", "code=0")
}

// At a terminal, a restore names both clusters and prompts for confirmation. The command that it prints
// undoes it.
func TestRestorePromptsAndCanBeUndone(t *testing.T) {
	t.Parallel()
	staging, production := startCluster(t, "bolt", 1), startCluster(t, "bolt", 1)
	file, keyFile := filepath.Join(production.dir, "staging.backup"), filepath.Join(production.dir, "key.txt")
	staging.nodes[0].put("test", "data")
	before := time.Now().Truncate(time.Millisecond).Add(time.Millisecond)
	time.Sleep(time.Until(before))
	staging.keyval("backup", file)
	var backup struct{ Time time.Time }
	if err := json.Unmarshal([]byte(run(t, "backup", "verify", "-o", "json", file).stdout), &backup); err != nil || backup.Time.Before(before) {
		t.Errorf("the backup has the time %v (%v), want that of the backup, not before %v", backup.Time, err, before)
	}
	n := production.nodes[0]
	n.put("precious", "data")
	saved := func() []string {
		found, _ := filepath.Glob(filepath.Join(production.dir, ".local/state/keyval/keyval-before-restore-*"))
		return found
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	term := openTerminal(t, production)
	do := func(command string, want ...string) {
		t.Helper()
		term.shows("ready> ")
		term.types(`cd; "$KEYVAL" ` + command + "; echo code=$?\n")
		for _, text := range want {
			if text == "yes\n" || text == "no\n" {
				term.shows("(yes/no): ")
				term.types(text)
			} else {
				term.shows(text)
			}
		}
	}
	do("restore staging.backup", production.oneCluster(), "ANOTHER cluster, "+staging.oneCluster(), "add 1 key, change 0, delete 1 and keep 0", "no\n", "code=2")
	do("restore -yes -save staging.backup staging.backup", "file exists", "nothing was changed", "code=2")
	check(n.has("precious", "data"))
	if found := saved(); len(found) > 0 {
		t.Errorf("without a restore, the state was saved as %v", found)
	}

	do("restore staging.backup", "yes\n", "to return to it, run:", "keyval-before-restore-", "a purge cannot reach it", "code=0")
	check(n.lacks("precious"))
	undo := saved()[0]
	if info, err := os.Stat(undo); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the saved state: got %v, %v, want a private file", info, err)
	}
	do("restore -no-save "+undo, "this cluster", "yes\n", "code=0")
	check(n.has("precious", "data"))
	do("-version; cp "+undo+" latest; \"$KEYVAL\" restore -no-save latest", "this cluster")
	term.shows("(yes/no): ")
	other, err := os.ReadFile(file)
	check(errors.Join(err, os.WriteFile(filepath.Join(production.dir, "latest"), other, 0o600)))
	term.types("yes\n")
	term.shows("has changed since it was verified")
	check(n.has("precious", "data"))
	do("restore staging.backup </dev/null", "restored 1 key", "code=0")
	if found := saved(); len(found) != 2 {
		t.Errorf("got the saved states %v, want one more from the script, and none from -no-save", found)
	}

	do("-version; cat staging.backup | \"$KEYVAL\" restore /dev/stdin", "restored 1 key", "code=0")

	// Revisions now look like Unix times in microseconds.
	n.put("test", "changed")
	revision := strconv.FormatUint(n.mustStatus().Revision, 10)
	do("revert -all -to "+revision, "is ambiguous: write r"+revision, "code=2")
	check(n.has("test", "changed"))
	do("events -until "+revision, "is ambiguous: write r"+revision, "code=2")

	identity, err := age.GenerateX25519Identity()
	check(errors.Join(err, os.WriteFile(keyFile, []byte(identity.String()), 0o600)))
	staging.keyval("backup", "-recipient", identity.Recipient().String(), file)
	do("restore -yes -identity key.txt -save encrypted staging.backup", "to return to it", "-identity key.txt", "code=0")
	do("backup verify encrypted </dev/null", "is encrypted", "code=1")
	do("restore -yes -no-save -identity key.txt encrypted", "restored 1 key", "code=0")
}

// The directory is that of an etcd member which took no part in the conversion.
func TestRejoinPromptsAtTerminal(t *testing.T) {
	t.Parallel()
	c := etcdCluster(t, "wal", "http")
	first := c.found()
	first.put("user1", "batman")
	n := c.node()
	for _, name := range []string{"snap/db", "wal/0000000000000000-0000000000000000.wal"} {
		name = filepath.Join(n.Dir, "member", name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		overwrite(t, name)
	}
	term := openTerminal(t, c)
	for _, step := range []struct{ answer, want string }{{"no\n", "code=2"}, {"yes\n", "code=0"}} {
		term.shows("ready> ")
		term.types(`"$KEYVAL" rejoin -join ` + first.HTTP + " " + n.Dir + "; echo code=$?\n")
		term.shows("it holds etcd's data")
		term.shows("(yes/no): ")
		term.types(step.answer)
		term.shows(step.want)
	}
	n.start()
	c.awaitKey("user1", "batman", n)
}
