package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/forkbikash/keyval/apps/keyval/internal/server"
)

// A dry run gives the verdict and the warnings of the restore itself.
func TestRestoreDryRunAgreesWithRestore(t *testing.T) {
	t.Chdir(t.TempDir())
	node, file := serveInMemory(t), "'"+filepath.Join(t.TempDir(), "backup")+"'"
	run := func(lines ...string) {
		t.Helper()
		for _, line := range lines {
			if got := replay(t, node, line); strings.Contains(got, "exit code") {
				t.Fatalf("keyval %s: %s", line, got)
			}
		}
	}
	both := func(want ...string) (output string) {
		t.Helper()
		for _, line := range []string{"restore -dry-run ", "restore "} {
			output = replay(t, node, line+file)
			for _, part := range want {
				if !strings.Contains(output, part) {
					t.Errorf("keyval %s: got %q, want %q", line, output, part)
				}
			}
		}
		return output
	}
	run("put jobs/1 a", "put jobs/2 b", "backup "+file, "settings quota_bytes=100", "quota set -keys 1 jobs/")
	refusal := both("exceeds the cluster's quota; nothing was changed", "exit code 1")

	run(regexp.MustCompile(`settings quota_bytes=\S+`).FindString(refusal))
	both("changes the setting quota_bytes from 1048576 (1MiB) to 4294967296 (4GiB)", `the prefix "jobs/" exceed its quota of 1 key`)

	run("quota set jobs/ 1.5MiB", "backup "+file, "quota set jobs/ 1KiB", "quota set logs/ 1KiB")
	both(`sets the quota of the prefix "jobs/" to 1.5MiB`, `removes the quota of the prefix "logs/"`)
	if got := replay(t, node, "restore -dry-run "+file); strings.Contains(got, "warning") {
		t.Errorf("with the same limits: got %q, want no warning", got)
	}
	other := serveInMemory(t)
	for _, command := range []string{"restore -dry-run ", "restore "} {
		if got := replay(t, other, command+file); !strings.Contains(got, "backup is of another cluster") {
			t.Errorf("%sin another cluster: got %q, want a warning", command, got)
		}
	}
	if got := replay(t, node, "restore -access -dry-run "+file); !strings.Contains(got, "replaces all users, roles and tokens with the backup's (users: 0)") {
		t.Errorf("with -access: got %q, want a warning about the users", got)
	}

	run("put large "+strings.Repeat("a", 10_000), "settings quota_bytes=8KiB", "backup "+file, "del large")
	both("exceeds its own quota_bytes")

	for content, want := range map[string]string{
		"":                        "the file is empty or truncated",
		"some other kind of file": "the file is damaged, or is not a backup",
		strings.Repeat("\x00", 16) + "\xed\xda\x0c\xed": "an etcd snapshot, not a backup",
	} {
		if err := os.WriteFile(strings.Trim(file, "'"), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		both(want, "exit code 1")
	}
}

func TestRestoreDryRunCountsKeys(t *testing.T) {
	node, file := serveInMemory(t), " '"+filepath.Join(t.TempDir(), "backup")+"'"
	for line := range strings.SplitSeq("settings history_revisions=3,put b 1,put c 1,put e 1,put f 1,put g 1,put c 2,del e,put d 1,backup"+file+
		",put a 1,put c 1,put e 1,del f,put g 2,put y 1,put z 1,put d 1", ",") {
		play(t, node, step{line, ""})
	}
	play(t, node, step{"restore -dry-run" + file, "would add 1 key, change 2, delete 4 and keep 2"})
}

// The history can make a backup larger than the quota.
func TestFullClusterAcceptsItsBackup(t *testing.T) {
	node, file := serveInMemory(t), " '"+filepath.Join(t.TempDir(), "backup")+"'"
	play(t, node, step{"settings quota_bytes=200", ""}, step{"put a 1", ""}, step{"put a 2", ""}, step{"backup" + file, ""},
		step{"quota set -keys 5 jobs/", ""}, step{"restore -dry-run" + file, "keep 1"}, step{"restore -no-save" + file, "restored 1 key"},
		step{"quota list", "jobs/"}, // the restore was not exact
		step{"settings quota_bytes=199", ""}, step{"restore" + file, "(?s)exceeds the cluster's quota.*exit code 1"})
}

// A restore changes and deletes keys without events, so a watch fails, and names the cause.
func TestWatchFailsAfterRestore(t *testing.T) {
	node, file := serveInMemory(t), "'"+filepath.Join(t.TempDir(), "backup")+"'"
	for _, step := range []struct{ line, want string }{
		{"put app/a saved", ""},
		{"backup " + file, ""},
		{"put app/a discarded", ""},
		{"restore -no-save " + file, "restored 1 key"},
		{"watch -since r2 -limit 1 -prefix app/", `^keyval: .*replaced or restored.*without -since\nexit code 1`},
		{"watch -since r2 -limit 1 app/a", `^keyval: .*replaced or restored.*without -since\nexit code 1`},
		{"put app/a second", ""},
		{"put app/a third", ""},
		{"purge -yes app/a", "purged"},
		{"watch -since r2 -limit 1 -prefix app/", `(?s)has missed earlier changes.*exit code 1`},
	} {
		if got := replay(t, node, step.line); !regexp.MustCompile(step.want).MatchString(got) {
			t.Fatalf("keyval %s: got %q, want %q", step.line, got, step.want)
		}
	}
}

// step is a command line, and a pattern for its output.
type step struct{ line, want string }

// play runs steps against a node, and returns the output of the last one.
func play(t *testing.T, node server.Config, steps ...step) (output string) {
	t.Helper()
	for _, s := range steps {
		output = replay(t, node, s.line)
		if !regexp.MustCompile(s.want).MatchString(output) || strings.Contains(output, "exit code") != strings.Contains(s.want, "exit code") {
			t.Fatalf("keyval %s: got %q, want %q", s.line, output, s.want)
		}
	}
	return output
}

// The command that a restore or an import prints brings back the saved state, and nothing of the wrong one.
func TestUndoIsExact(t *testing.T) {
	t.Chdir(t.TempDir())
	staging, dir := serveInMemory(t), t.TempDir()
	wrong := "'" + filepath.Join(dir, "wrong") + "'"
	play(t, staging, step{"put app/a staging", ""}, step{"quota set -keys 1 app/", ""}, step{"role add tester", ""},
		step{"settings max_requests_per_second=5000 journal_bytes=0 quota_bytes=200", ""}, step{"backup " + wrong, ""})
	for name, mistake := range map[string]string{"restore": "restore -access " + wrong, "import": "import -replace -from-etcd http://" + staging.HTTPAddr} {
		node := serveInMemory(t)
		play(t, node, step{"put app/a 1", ""}, step{"put app/a 2", ""}, step{"lease grant 1000", ""})
		state := func() (all string) {
			for _, line := range []string{"settings", "quota list", "role list", "list", "get -at r1 app/a"} {
				all += replay(t, node, line)
			}
			return all + fmt.Sprint(strings.Count(replay(t, node, "lease list"), "\n"))
		}
		before := state()
		output := play(t, node,
			step{mistake + " -save '" + filepath.Join(dir, name) + "'", "replaces the cluster's 1 key and 1 lease, and discards its whole history"})
		undo := regexp.MustCompile(`(?m)^ +keyval (restore -exact -access -endpoints http://)localhost:11000( .*)`).FindStringSubmatch(output)
		if undo == nil {
			t.Fatalf("the %s printed no undo that names the cluster: %s", name, output)
		}
		play(t, node, step{"get -at r1 app/a", "(?s)discarded this cluster's history.*exit code 1"},
			step{undo[1] + node.HTTPAddr + undo[2], "restored 1 key"}) // replay hides the real address
		if after := state(); after != before {
			t.Errorf("after the undo of the %s: got\n%s\nwant\n%s", name, after, before)
		}
	}
}

// Without a terminal too, only -no-save or a new cluster leaves no way back.
func TestScriptKeepsAWayBack(t *testing.T) {
	staging, file := serveInMemory(t), " '"+filepath.Join(t.TempDir(), "backup")+"'"
	playAll(t, staging, "put test 1", "backup"+file)
	for name, tt := range map[string]struct {
		before  []string
		mistake string
		saved   int
	}{
		"keys":        {[]string{"put order paid"}, "restore", 1},
		"history":     {[]string{"put order paid", "del order"}, "restore", 1},
		"lease":       {[]string{"lease grant 1000"}, "restore", 1},
		"user":        {[]string{"user add anna -no-password"}, "restore -access", 1},
		"role":        {[]string{"role add shop"}, "restore -access", 1},
		"import":      {[]string{"put order paid"}, "import -replace -from-etcd http://" + staging.HTTPAddr, 1},
		"no-save":     {[]string{"put order paid"}, "restore -no-save", 0},
		"new cluster": {[]string{"user add root -roles root -no-password"}, "restore", 0},
	} {
		t.Run(name, func(t *testing.T) {
			dir := saveDir(t)
			node := serveInMemory(t)
			playAll(t, node, tt.before...)
			if strings.HasPrefix(tt.mistake, "restore") {
				tt.mistake += file
			}
			output := play(t, node, step{tt.mistake, ""})
			if saved, _ := filepath.Glob(filepath.Join(dir, "keyval-before-*.backup")); len(saved) != tt.saved || strings.Count(output, "to return to it") != tt.saved {
				t.Errorf("got the files %q and the output %q, want %d saved states", saved, output, tt.saved)
			}
		})
	}
}

// An import deletes nothing unless it is told to, and has keys to put in its place.
func TestImportRefusesToDiscard(t *testing.T) {
	source := serveInMemory(t)
	play(t, source, step{"put app/color blue", ""})
	from := "import -from-etcd http://" + source.HTTPAddr
	play(t, serveInMemory(t), step{"lease grant 1000", ""},
		step{from + " -dry-run", "has 1 lease, so this import needs -replace"},
		step{from, "(?s)has 1 lease, which would be deleted.*exit code 2"})
	play(t, serveInMemory(t), step{"put invoice paid", ""},
		step{from + " -replace -prefix ap/", `(?s)no key in etcd begins with "ap/".*exit code 2`},
		step{from + " -replace -prefix ap/ -dry-run", `(?s)no key in etcd begins with "ap/".*exit code 2`},
		step{"import -replace -from-etcd http://" + serveInMemory(t).HTTPAddr, `(?s)etcd has no keys.*exit code 2`},
		step{"del invoice", ""},
		step{from, "(?s)has the earlier versions of deleted keys.*exit code 2"},
		step{"get -at r1 invoice", "paid"},
		step{from + " -replace -no-save -prefix app/", "imported 1 key"})
}

// An identity encrypts the saved state, even if the backup does not need it.
func TestSavedStateIsEncrypted(t *testing.T) {
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "key"), []byte(identity.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	file := func(name string) string { return " '" + filepath.Join(dir, name) + "'" }
	play(t, serveInMemory(t), step{"backup" + file("plain"), ""},
		step{"restore -identity" + file("key") + " -save" + file("saved") + file("plain"), "restored"},
		step{"backup verify" + file("saved"), "(?s)is encrypted.*exit code 1"},
		step{"backup verify -identity" + file("key") + file("saved"), "revision"})
}
