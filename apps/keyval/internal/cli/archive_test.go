package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
)

// archived runs commands while the node is being archived, and returns the archive's quoted directory.
func archived(t *testing.T, node server.Config, flags []string, lines ...string) string {
	t.Helper()
	play(t, node, step{"history", ""}) // waits until the new cluster has chosen its format
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Minute)
	defer stop()
	dir, exited := filepath.Join(t.TempDir(), "archive"), make(chan int, 1)
	log, stderr := io.Pipe()
	go func() {
		exited <- runProgram(ctx, plugs.Builtin(), append([]string{"keyval", "archive", "run", "-interval=100ms", "-endpoints", node.HTTPAddr, dir}, flags...), io.Discard, stderr)
		_ = stderr.Close()
	}()
	for lines := bufio.NewScanner(log); lines.Scan() && !strings.Contains(lines.Text(), "stored a base"); {
		t.Log(lines.Text())
	}
	playAll(t, node, lines...)
	rest := make(chan []byte)
	go func() {
		text, _ := io.ReadAll(log)
		rest <- text
	}()
	// On a busy machine, a stopping archiver may give up on the newest entries.
	revision := regexp.MustCompile(`"revision": *(\d+)`).FindStringSubmatch(replay(t, node, "status -o json"))[1]
	for line, want := range map[string]string{"archive list '" + dir + "'": " to r" + revision, "status -o json": `"from":`} {
		for ctx.Err() == nil && !strings.Contains(replay(t, node, line), want) {
			time.Sleep(100 * time.Millisecond)
		}
	}
	late := ctx.Err() != nil
	stop()
	if text := <-rest; <-exited != 0 || late {
		t.Fatalf("the archiver failed, or did not catch up: %s", text)
	}
	return "'" + dir + "'"
}

func playAll(t *testing.T, node server.Config, lines ...string) {
	t.Helper()
	for _, line := range lines {
		play(t, node, step{line, ""})
	}
}

func identityFile(t *testing.T) (flag string, key *age.X25519Identity) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "key")
	key, err := age.GenerateX25519Identity()
	if err == nil {
		err = os.WriteFile(file, []byte(key.String()), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return " -identity '" + file + "' ", key
}

func TestArchiveCommands(t *testing.T) {
	node, file := serveInMemory(t), "'"+filepath.Join(t.TempDir(), "backup")+"'"
	identity, key := identityFile(t)
	wrong, _ := identityFile(t)
	dir := archived(t, node, []string{"-recipient", key.Recipient().String()}, "put a 1", "put a 2", "put b 3")
	offline := " -endpoints " + freeAddr(t) + "," + freeAddr(t) + " "
	play(t, node,
		step{"archive list " + dir + offline, "CLUSTER1 .* r0 to r3\n$"},
		step{"archive verify " + dir + identity, "^verified .* 2 keys at revision 3"},
		step{"status -o json", `"verified":`},
		step{"archive verify " + dir + identity + offline, "not recorded.*\nverified"},
		step{"archive verify " + dir + wrong, "another key.*\nexit code 1"},
		step{"status -o json", `"verify_error":`},
		step{"backup -at r1 -archive " + dir + identity + offline + file, "1 key at revision 1"},
		step{"backup verify " + file, "is encrypted.*\nexit code 1"},
		step{"backup verify" + identity + file, "revision +1\n"},
		step{"restore -archive " + dir, "pass its private key.*\nexit code 1"},
		step{"restore -at 3d -archive " + dir + identity, "(?s)does not have.*r0 to r3.*exit code 1"},
		step{"restore -dry-run -at r1 -archive " + dir + identity, "change 1, delete 1"},
		step{"restore -no-save -at r1 -archive " + dir + identity, "restored 1 key from revision 1"},
		step{"get a", "^1\n"},
		step{"archive prune -before now " + dir + offline, "(?s)purged after TIME stay.*\ndeleted.*r0 to r3"},
	)
	if runtime.GOOS != "windows" { // where reading a directory has no error of its own
		play(t, node, step{"restore " + dir, "is a directory.*-archive.*\nexit code 1"})
	}
	play(t, serveInMemory(t), step{"restore -archive " + dir + identity, "(?s)ends at.*another cluster.*restored 2 keys"}, step{"get a", "^2\n"})

	for line, want := range map[string]string{
		"restore":                                           "needs FILE or -archive",
		"restore -archive dir file":                         "not both",
		"restore -at 1h file":                               "-at needs -archive",
		"restore -archive dir -at 12":                       "ambiguous",
		"backup -archive ''":                                "-archive is empty",
		"backup s3://backups/file":                          "not a bucket",
		"restore s3://backups/prod":                         "not a bucket",
		"backup -archive dir -stale":                        "reads no cluster",
		"revert -to 1h -namespace shop":                     "-namespace needs -archive",
		"revert -archive dir -namespace a b":                "cannot be combined",
		"revert -archive dir -to 1h":                        "needs a KEY",
		"revert -archive dir -all":                          "needs -to",
		"archive run dir -keep 7":                           "36h or 30d",
		"archive run dir -recipient ''":                     "-recipient is empty",
		"archive prune dir -before r1":                      "with a time",
		"archive prune dir -before 2100-01-01":              "not in the future",
		"archive prune -before now -cluster X " + dir:       "clusters: CLUSTER1",
		"archive run dir -recipient " + key.String():        "^keyval: -recipient: want public keys",
		"archive list s3://backups?endpoint=" + freeAddr(t): "AWS_ACCESS_KEY_ID",
	} {
		play(t, node, step{line, want + ".*\nexit code 2"})
	}

	// Only the cluster knows that the end is missing.
	segments, _ := filepath.Glob(strings.Trim(dir, "'") + "/*/*/*.log")
	if err := os.Remove(segments[len(segments)-1]); err != nil {
		t.Fatal(err)
	}
	play(t, node,
		step{"archive verify " + dir + identity, "were not pruned.*-accept-loss.*\nexit code 1"},
		step{"archive verify -accept-loss " + dir + identity, "accepted the loss.*\nverified"},
		step{"archive verify " + dir + identity, "^verified"},
		step{"archive run " + dir, "is encrypted.*-recipient none.*\nexit code 1"},
		step{"status -o json", "has exited: the archive is encrypted"},
		step{"archive forget " + dir, "no longer monitors"},
		step{"archive verify " + dir + identity, "no archiver has reported"},
	)
}

func TestVerificationThatCannotRunHasFailed(t *testing.T) {
	node := serveInMemory(t)
	dir := archived(t, node, nil, "put a 1")
	play(t, node,
		step{"archive verify -identity missing.key " + dir, "exit code 2"},
		step{"status -o json", `"verify_error":"cannot open -identity: `},
	)
}

func TestClusterRestoredFromArchiveExpectsArchiver(t *testing.T) {
	node, rebuilt := serveInMemory(t), serveInMemory(t)
	play(t, node, step{"put a 1", ""})
	dir := archived(t, node, nil, "put a 2")
	play(t, rebuilt,
		step{"history", ""},
		step{"restore -no-save -at r1 -archive " + dir, "restored 1 key"}, // the base may precede the first report
		step{"status -o json", `"archives":.."name":`},
		step{"archive verify " + dir, "only other clusters.*copy for tests, run keyval archive forget.*\nexit code 1"},
	)
	resp, err := http.Get("http://" + rebuilt.HTTPAddr + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // it is only read
	if metrics, _ := io.ReadAll(resp.Body); !strings.Contains(string(metrics), "\nkeyval_archive_warning{") {
		t.Error("the metrics have no warning about the archive")
	}
	play(t, rebuilt, step{"archive forget " + dir, "no longer monitors"})
	if notes, _ := filepath.Glob(strings.Trim(dir, "'") + "/*/*/0-chosen_*"); len(notes) != 1 {
		t.Errorf("got the notes %q, want one of the chosen revision", notes)
	}
}

func TestPurgeSaysThatPruningWaits(t *testing.T) {
	node := serveInMemory(t)
	playAll(t, node, "history", "put a 1", "put a 2")
	const report = `{"name":"/a","keep_seconds":60,"earlier":{"cluster_id":"lost","timeline":"T","revision":9}}`
	resp, err := http.Post("http://"+node.HTTPAddr+"/archives", "application/json", strings.NewReader(report))
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	play(t, node, step{"purge a", "its pruning waits.*-accept-loss"})
}

// printedCommand runs a dry run, and returns the command that applies it.
func printedCommand(t *testing.T, node server.Config, dryRun step) string {
	t.Helper()
	_, command, _ := strings.Cut(play(t, node, dryRun), "run:\n  keyval ")
	return strings.TrimSpace(command)
}

func TestRevertFromArchive(t *testing.T) {
	node := serveInMemory(t)
	lease := regexp.MustCompile(`\d{6,}`).FindString(play(t, node, step{"lease grant 1000", ""}))
	dir := archived(t, node, nil, "put app/a old", "put app/b old", "put app/c ''", "put -lease "+lease+" app/lock x", "put other old")
	revert := "revert -to r5 -prefix app/ -archive " + dir
	damage := func() { playAll(t, node, "del -prefix app/", "put app/a new", "put app/d new", "put other new") }

	damage()
	apply := printedCommand(t, node, step{revert + " -dry-run", `(?s)^--- app/a.*-new\n\+old.*skipping app/lock.*3 written, 1 deleted, 1 skipped`})
	play(t, node, step{"put app/later kept", "revision 10"}, step{apply, "skipped 1 key that changed.*\nreverted 4 keys.*revision 11"}, step{apply, "reverted 0 keys"},
		step{"get app/later", "kept"}, step{"get other", "new"}, step{"get app/b", "old"}, step{"get app/c", "^\n?$"}, step{"get app/d", "exit code 3"})

	damage()
	apply = printedCommand(t, node, step{revert + " -dry-run", ""})
	playAll(t, node, "del app/a", "put app/b newer")
	play(t, node, step{apply, "nothing was reverted.*app/a.*app/b.*\nexit code 3"}, step{"get app/d", "new"},
		step{apply + " -partial", "reverted 2 keys"}, step{"get app/b", "newer"}, step{"get app/a", "exit code 3"})

	damage()
	apply = printedCommand(t, node, step{revert + " -dry-run", ""})
	playAll(t, node, "put app/b brief", "del app/b")
	play(t, node, step{apply, "nothing was reverted.*app/b.*\nexit code 3"})

	empty := serveInMemory(t)
	apply = printedCommand(t, empty, step{revert + " -dry-run", "another cluster"})
	play(t, empty, step{"put other 1", ""}, step{apply, "reverted 3 keys"}, step{"del app/a", ""}, step{"purge app/a", ""}, step{apply, "no longer has.*\nexit code 3"})
}

func TestRevertFromArchiveChecksQuotas(t *testing.T) {
	node, value := serveInMemory(t), strings.Repeat("v", 600)
	revert := "revert -to r2 -prefix app/ -archive " + archived(t, node, nil, "put app/a "+value, "put app/b "+value)
	playAll(t, node, "del -prefix app/", "settings max_operations=1")
	for _, tt := range [][2]string{
		{"quota set app/ 2MiB -keys 1", "prefix.* and 2 keys"},
		{"quota set app/ 1338 -keys 2", "prefix.* 1370 bytes"},
	} {
		play(t, node, step{tt[0], ""}, step{revert + " -dry-run", tt[1] + ".*\nexit code 1"}, step{revert, "nothing was reverted.*\nexit code 1"})
	}
	playAll(t, node, "quota set app/ 1370 -keys 2", "settings quota_bytes=1KiB")
	play(t, node, step{revert, "nothing was reverted.*quota_bytes.*\nexit code 1"}, step{"get app/a", "exit code 3"})

	// Several transactions, as of a large revert, must not depend on the reserve.
	inParts := fmt.Sprintf(`import -prefix app/ -batch 1 <<< '{"a":%q,"b":%[1]q}'`, value)
	play(t, node, step{"settings quota_bytes=1370 reserve_percent=50", ""}, step{inParts, "nothing was stored.* 2741 bytes.*\nexit code 1"},
		step{"settings quota_bytes=2741", ""}, step{revert, "reverted 2 keys"})

	// The result fits, but app/a grows before app/b shrinks.
	playAll(t, node, "put app/a ''", "put app/b "+value+value)
	play(t, node, step{inParts, "nothing was stored.*prefix.*\nexit code 1"}, step{revert, "reverted 2 keys"})
}

func TestRevertNamespace(t *testing.T) {
	node := serveInMemory(t)
	var puts []string
	returns := map[string]bool{
		"namespaces/shop": true, "pods/shop/web": true, "services/specs/shop/web": true, "example.com/widgets/shop/w": true,
		"namespaces/shop2": false, "pods/shop2/web": false, "pods/other/shop": false, "minions/shop": false, "example.com/shop/other/w": false,
	}
	for key := range returns {
		puts = append(puts, "put /registry/"+key+" x")
	}
	revert := "revert -to r9 -archive " + archived(t, node, nil, puts...) + " -namespace "
	play(t, node, step{"del -prefix /", ""}, step{revert + "shpo", "did not exist.*\nexit code 1"})
	play(t, node, step{printedCommand(t, node, step{revert + "shop -dry-run", "deleted volumes"}), "reverted 4 keys"})
	for key, want := range returns {
		if got := replay(t, node, "get /registry/"+key) == "x\n"; got != want {
			t.Errorf("%s has returned: %v, want %v", key, got, want)
		}
	}
}
