package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/interchange"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/client/api"
)

const forbidden = `{"status":403,"code":"forbidden","detail":"no permission"}`

// intercept returns the URL of a proxy that forwards the requests that handle has not answered.
func intercept(t *testing.T, node server.Config, handle func(http.ResponseWriter, *http.Request) (answered bool)) string {
	t.Helper()
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.HTTPAddr})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !handle(w, r) {
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(proxy.Close)
	return proxy.URL
}

func TestCommandOpensNoStreamOrSession(t *testing.T) {
	node := serveInMemory(t)
	proxy := intercept(t, node, func(w http.ResponseWriter, r *http.Request) bool {
		opens := r.URL.Path == "/stream" || r.URL.Path == "/sessions"
		if opens {
			t.Errorf("got %s %s", r.Method, r.URL.Path)
			http.NotFound(w, r)
		}
		return opens
	})
	play(t, node, step{"import -batch 1 -endpoints " + proxy + settingsFile(50, "x"), "50 keys"})
}

// Another client writes just before a transaction of an import, which changes a to d and leaves e alone.
func TestImportWithConcurrentWriter(t *testing.T) {
	node := serveInMemory(t)
	for name, tt := range map[string]struct {
		operations       int // per transaction
		flags            string
		before           []int32 // the transactions that the other client precedes
		other            string
		says             string
		conflict         bool
		imported, undone string // the values, in the order of their keys
	}{
		"a written key":            {8, "", []int32{1}, "put p/a 1", "3 changed, 2 unchanged", false, "11110", "10000"},
		"an unchanged key":         {8, "", []int32{1}, "put p/e 7", "5 changed", false, "11110", "00007"},
		"a deletion":               {8, "", []int32{1}, "del p/e", "1 added", false, "11110", "0000"},
		"another key":              {8, "", []int32{1}, "put p/x 7", "4 changed", false, "111107", "000007"},
		"every attempt":            {8, "", []int32{1, 2, 3, 4, 5}, "put p/a 7", "nothing was stored", true, "70000", ""},
		"no room for a condition":  {4, "", []int32{1}, "put p/e 7", `changed "p/e" during`, true, "11117", "00007"},
		"nested, a written key":    {2, "", []int32{1}, "put p/a 1", "3 changed, 2 unchanged", false, "11110", "10000"},
		"nested, an unchanged key": {3, "", []int32{1}, "put p/e 7", "5 changed", false, "11110", "00007"},
		"nested, a deletion":       {3, "", []int32{1}, "del p/e", `changed "p/e" during`, true, "1111", "0000"},
		"nested, a busy key":       {3, "", []int32{1, 2, 3, 4, 5}, "put p/bb 7", "4 changed", false, "117110", "007000"},
		"pruning, a new key":       {8, "-prune", []int32{1}, "put p/x 7", "and deleted 1", false, "11110", "000007"},
		"pruning, a full list":     {4, "-prune", []int32{1}, "put p/x 7", "and deleted 1", false, "11110", "000007"},
		"midway, a pending key":    {2, "-batch 2", []int32{2}, "put p/c 7", "2 keys stored so far", true, "11700", "00000"},
		"midway, a written key":    {2, "-batch 2", []int32{2}, "put p/a 0", `changed "p/a" during`, true, "01110", "00000"},
		"midway, a leased key":     {2, "-batch 2", []int32{2}, "put -ttl 1h p/x 7", "before this import\nchanged", false, "11110", "00000"},
		"midway, changed back":     {2, "-batch 2", []int32{2}, `import -batch 1 <<< '{"key":"p/e","value":"7"} {"key":"p/e","value":"0"}'`, "4 changed", false, "11110", "00000"},
		"midway, another key":      {2, "-batch 2", []int32{2}, "put p/x 7", `also reverts "p/x", which`, false, "111107", "00000"},
	} {
		t.Run(name, func(t *testing.T) {
			replay(t, node, "del -prefix p/")
			replay(t, node, "import -format yaml <<< 'p: {a: 0, b: 0, c: 0, d: 0, e: 0}'")
			replay(t, node, fmt.Sprint("settings max_operations=", tt.operations))
			var transactions atomic.Int32
			proxy := intercept(t, node, func(_ http.ResponseWriter, r *http.Request) bool {
				if r.URL.Path == "/txn" && slices.Contains(tt.before, transactions.Add(1)) {
					replay(t, node, tt.other)
				}
				return false
			})
			check := func(when, want string) {
				t.Helper()
				if got := regexp.MustCompile(`keyval: .*|\D`).ReplaceAllString(replay(t, node, "export p/ -format env"), ""); got != want {
					t.Errorf("after the %s: got the values %s, want %s", when, got, want)
				}
			}

			got := replay(t, node, "import -prefix p/ "+tt.flags+" -endpoints "+proxy+` <<< '{"a":1,"b":1,"c":1,"d":1,"e":0}'`)
			if !strings.Contains(got, tt.says) || strings.Contains(got, "exit code 3") != tt.conflict {
				t.Errorf("got %q, want %q and a conflict: %t", got, tt.says, tt.conflict)
			}
			check("import", tt.imported)
			if tt.undone != "" {
				printed := regexp.MustCompile(`revert -prefix .*`).FindString
				if strings.Contains(printed(got), "-dry-run") {
					got = replay(t, node, printed(got))
				}
				replay(t, node, printed(got))
				check("undo", tt.undone)
			}
		})
	}
}

// Each case imports a=1 and b=1 under p/, where a is 0 and has a lease.
func TestImportWithUnusualResponses(t *testing.T) {
	node := serveInMemory(t)
	for name, tt := range map[string]struct{ flags, path, response, want string }{
		"may not read":       {"", "/keys", forbidden, `needs to read it; nothing was stored`},
		"may not write":      {"", "/txn", forbidden, `no permission`},
		"refused midway":     {"-batch 1", "/key/p/b", forbidden, `removes the lease from "p/a".*1 key stored so far.*keyval revert`},
		"incomplete history": {"", "/history", `{"complete":{"revision":1000}}`, `had a lease\nadded.*-endpoints \S+\n$`},
		"history refused":    {"", "/history", forbidden, `cannot tell whether another client`},
	} {
		t.Run(name, func(t *testing.T) {
			replay(t, node, "del -prefix p/")
			replay(t, node, "put -ttl 1h p/a 0")
			proxy := intercept(t, node, func(w http.ResponseWriter, r *http.Request) bool {
				if level := r.URL.Query().Get("consistency"); r.URL.Path == "/keys" && level != "linearizable" {
					t.Errorf("got a listing at the level %q, want linearizable", level)
				}
				if r.URL.Path == "/txn" {
					replay(t, node, "put other 1") // so that the import has to read the history
				}
				if r.URL.Path != tt.path {
					return false
				}
				w.Header().Set(api.HeaderNode, node.ID)
				if tt.response == forbidden {
					w.Header().Set("Content-Type", "application/problem+json")
					w.WriteHeader(http.StatusForbidden)
				}
				_, _ = fmt.Fprint(w, tt.response)
				return true
			})
			got := replay(t, node, "import -prefix p/ "+tt.flags+" -endpoints "+proxy+` <<< '{"a":1,"b":1}'`)
			if !regexp.MustCompile("(?s)" + tt.want).MatchString(got) {
				t.Errorf("got %q, want %s", got, tt.want)
			}
		})
	}
}

// A single write, too, depends on the keys that it leaves alone.
func TestImportOfOneChangeChecksOtherKeys(t *testing.T) {
	node := serveInMemory(t)
	replay(t, node, "put p/b 1")
	var written atomic.Bool
	proxy := intercept(t, node, func(_ http.ResponseWriter, r *http.Request) bool {
		if (r.URL.Path == "/txn" || r.Method == http.MethodPut) && !written.Swap(true) {
			replay(t, node, "put p/b 7")
		}
		return false
	})
	if got := replay(t, node, "import -prefix p/ -endpoints "+proxy+` <<< '{"a":1,"b":1}'`); !strings.Contains(got, "1 added, 1 changed") {
		t.Errorf("got %q, want both keys to be written", got)
	}
}

func TestImportNoticesARestore(t *testing.T) {
	const (
		restore   = "restore -yes -no-save FILE"
		discarded = `(?s)backup was restored during the import.*run the command again.*exit code 3`
	)
	for name, tt := range map[string]struct {
		before              []string
		flags, midway, want string
	}{
		"with a prefix":    {[]string{"put other 1", "backup FILE"}, "-prefix p/", restore, `(?s)a restore changed "p/a".*"p/b" during.*exit code 3`},
		"without a prefix": {[]string{"put other 1", "backup FILE"}, "", restore, discarded},
		"in a new cluster": {[]string{"backup FILE"}, "", restore, discarded},
		"an earlier one":   {[]string{"put other 1", "backup FILE", restore}, "", "put other 2", `stored 4 keys\n$`},
	} {
		t.Run(name, func(t *testing.T) {
			node := serveInMemory(t)
			withFile := strings.NewReplacer("FILE", "'"+filepath.Join(t.TempDir(), "backup")+"'").Replace
			for _, line := range append([]string{"history"}, tt.before...) {
				playAll(t, node, withFile(line))
			}
			var transactions atomic.Int32
			proxy := intercept(t, node, func(_ http.ResponseWriter, r *http.Request) bool {
				if r.URL.Path == "/txn" && transactions.Add(1) == 2 {
					replay(t, node, withFile(tt.midway))
				}
				return false
			})
			play(t, node, step{"import -batch 2 -endpoints " + proxy + " " + tt.flags + ` <<< '{"a":1,"b":1,"c":1,"d":1}'`, tt.want})
		})
	}
}

func TestImportWarnsIfItCannotCheckForARestore(t *testing.T) {
	node := serveInMemory(t)
	proxy := intercept(t, node, func(w http.ResponseWriter, r *http.Request) bool {
		switch r.URL.Path {
		case "/txn":
			replay(t, node, "put other 1")
		case "/history":
			http.Error(w, forbidden, http.StatusForbidden)
			return true
		}
		return false
	})
	play(t, node, step{"import -batch 2 -endpoints " + proxy + ` <<< '{"a":1,"b":1,"c":1,"d":1}'`, `(?s)cannot tell whether a backup was restored.*stored 4 keys`})
}

// Requests count against the user's rate limit.
func TestImportComparesKeysTogether(t *testing.T) {
	node := serveInMemory(t)
	replay(t, node, `import <<< '{"a":0,"b":0,"d":1}'`)
	for mayReadRange, want := range map[bool]int32{true: 1, false: 4} {
		var reads atomic.Int32
		proxy := intercept(t, node, func(w http.ResponseWriter, r *http.Request) bool {
			if r.URL.Path != "/keys" || reads.Add(1) > 1 || mayReadRange {
				return false
			}
			http.Error(w, forbidden, http.StatusForbidden)
			return true
		})
		got := replay(t, node, "import -dry-run -endpoints "+proxy+` <<< '{"a":1,"c":1,"d":1}'`)
		if !strings.Contains(got, `"a" (1 added, 1 changed, 1 unchanged)`) || reads.Load() != want {
			t.Errorf("got %q after %d reads, want a to be overwritten after %d", got, reads.Load(), want)
		}
	}
}

func TestImportDryRunNeedsNoCluster(t *testing.T) {
	got := replay(t, serveInMemory(t), "import -dry-run -endpoints "+freeAddr(t)+" -format env <<< 'a=1'")
	if !strings.HasSuffix(got, "would store 1 key\n") || !strings.Contains(got, "cannot tell") {
		t.Errorf("got %q, want the preview, and a note that nothing was compared", got)
	}
}

func TestExportChecksExtension(t *testing.T) {
	node, dir := serveInMemory(t), t.TempDir()
	replay(t, node, "put a 1")
	for _, tt := range []struct{ file, flags, want string }{
		{"a.CSV", "", "use -format csv"},
		{".env.local", "", "use -format env"},
		{"a.json", "-format csv", ""},
		{"a.toml", "", "cannot write"},
		{"a.jsonl", "", ""},
		{"b.json", "-format consul", ""},
		{".env.jsonl", "", ""},
		{"a.out", "", ""},
	} {
		got := replay(t, node, "export -file '"+filepath.Join(dir, tt.file)+"' "+tt.flags)
		if !strings.Contains(got, tt.want) || strings.Contains(got, "exit code") != (tt.want != "") {
			t.Errorf("%s %s: got %q, want %q", tt.file, tt.flags, got, tt.want)
		}
	}
}

func TestExportWithoutKeysKeepsTheFile(t *testing.T) {
	node, file := serveInMemory(t), filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(file, []byte("good"), 0o600); err != nil {
		t.Fatal(err)
	}
	replay(t, node, "put -ttl 1h leased/a 1")
	for _, args := range []string{"missing/", "-format json leased/"} {
		play(t, node, step{"export -file '" + file + "' " + args, `(?s)no keys to export.*exit code 3`})
		if got, err := os.ReadFile(file); string(got) != "good" {
			t.Errorf("%s: the file has %q, %v, want it unchanged", args, got, err)
		}
	}
}

// The export fails between two pages.
func TestImportFailsAfterFailedExport(t *testing.T) {
	node := serveInMemory(t)
	proxy := intercept(t, node, func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case r.URL.Path != "/keys" || r.URL.Query().Has("count_only"):
			return false
		case r.URL.Query().Has("cursor"):
			http.Error(w, forbidden, http.StatusForbidden)
		default:
			w.Header().Set(api.HeaderNode, node.ID)
			_, _ = fmt.Fprint(w, `{"revision":1,"items":[{"key":"a","value":"1"}],"cursor":"next"}`)
		}
		return true
	})
	for _, format := range interchange.Writable() {
		file := filepath.Join(t.TempDir(), "output")
		export := invoke(nil, "export", "-endpoints", proxy, "-format", string(format))
		if err := os.WriteFile(file, []byte(export.stdout), 0o600); err != nil || export.code == 0 {
			t.Fatalf("%s: got %+v, %v, want the export to fail", format, export, err)
		}
		play(t, node, step{fmt.Sprintf("import -format %s '%s'", format, file), `export that wrote it failed.*nothing was stored\nexit code 2`})
	}
}

// settingsFile returns the standard input for an import of n settings.
func settingsFile(n int, value string) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "s%04d=%s\n", i, value)
	}
	return " -format env <<< '" + b.String() + "'"
}

func TestLargeImportIsOneRevision(t *testing.T) {
	play(t, serveInMemory(t),
		step{"import -prefix p/" + settingsFile(3000, "old"), `3000 added.*, revision 1;`},
		step{"import -prefix p/ -prune" + settingsFile(5, strings.Repeat("x", 1<<20)), `nothing was stored, because -prune needs a single transaction.*4MiB\nexit code 1`},
		step{"import -prefix p/ -prune -batch 100" + settingsFile(200, "new"), `nothing was stored.*because of -batch\nexit code 1`},
		step{"import -prefix p/ -prune" + settingsFile(200, "new"), `200 changed, 0 unchanged\) and deleted 2800, revision 2; .*\n  keyval revert -prefix p/ -change r2`},
		step{"list -count p/", `^200\n`},
		step{"revert -prefix p/ -change r2", `3000 written, 0 deleted\), revision 3`})
}

func TestPruneRefusesAPipeThatWasCutOff(t *testing.T) {
	node := serveInMemory(t)
	for text, want := range map[string]string{"key,value\na,1\nb,cu": "middle of a line", "key,value\na,1\n": "1 added", `{"a":2}`: "1 changed"} {
		args := []string{"keyval", "import", "-prefix", "p/", "-prune", "-endpoints", node.HTTPAddr, "-"}
		if text[0] != '{' {
			args = append(args, "-format", "csv")
		}
		replay(t, node, "del -prefix p/")
		if want == "1 changed" {
			replay(t, node, "put p/a 1")
		}
		var out strings.Builder
		p := cmdline.Process{Stdin: strings.NewReader(text), Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }, Environ: func() []string { return nil }}
		if Run(t.Context(), p, plugs.Builtin(), args); !strings.Contains(out.String(), want) {
			t.Errorf("%q: got %q, want %q", text, &out, want)
		}
	}
}

func TestPruneBesideNewSessions(t *testing.T) {
	node := serveInMemory(t)
	playAll(t, node, "put p/old 1", "put -ttl 1h p/s/0 1", "put -ttl 1h p/s/deep/0 1", "put -ttl 1h p/t/0 1")
	var transactions atomic.Int32
	proxy := intercept(t, node, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/txn" {
			n := transactions.Add(1)
			if replay(t, node, fmt.Sprintf("put -ttl 1h p/s/%d 1", n)); n <= 3 { // between, after and in the folders
				replay(t, node, "put "+[]string{"p/s0", "p/z", "p/t/plain"}[n-1]+" 1")
			}
		}
		return false
	})
	play(t, node, step{"import -prefix p/ -prune -endpoints " + proxy + ` <<< '{"a":1}'`, "and deleted 4"})
}

func TestRevertOfAnOldChangeWhoseKeyGotALease(t *testing.T) {
	node := serveInMemory(t)
	playAll(t, node, "settings history_revisions=1", `import -prefix t/ <<< '{"a":1,"z":1}'`, "put -ttl 1h t/z 1", "put b 1", "put b 2")
	play(t, node, step{"revert -change r1 -prefix t/", `nothing was reverted.*"t/z".*\nexit code 3`})
}

// While the format is held, imports and reverts are ordinary transactions.
func TestImportAndRevertInFormat11(t *testing.T) {
	play(t, serveInMemory(t, func(cfg *server.Config) { cfg.MaxFormat = 11 }),
		step{"import -prefix p/" + settingsFile(200, "old"), `(?s)not atomic.*max_operations=200.*revisions 1 to 2.*-to r0 -expect 2`},
		step{"import -prefix p/ -prune" + settingsFile(200, "new"), `-prune needs a single transaction.*\nexit code 1`},
		step{"import -prefix p/" + settingsFile(2, "new"), `(?s)revision 3;.*-change r3`},
		step{"revert -change r3 -dry-run", `would revert 2 keys`},
		step{"revert -change r3", `reverted 2 keys of r3 \(2 written, 0 deleted\), revision 4`},
		step{"revert -change r3", `already have their earlier values; 2 keys changed again.*"revert r3".*\nexit code 3`},
		step{"put p/s0000 old", `revision 5`},
		step{"revert -change r4", `1 key changed again: "p/s0000" in r5.*\nexit code 3`},
		step{"del -prefix p/", `revision 6`},
		step{"revert -change r6 -dry-run", `until all nodes are upgraded.*keyval revert -prefix p/ -to r5 -dry-run.*\nexit code 1`},
		step{"revert -change r6", `until all nodes are upgraded.*\nexit code 1`})
}

// The journal has no deletion of a key whose lease has ended.
func TestRevertOfOldChangeSkipsEndedLease(t *testing.T) {
	for _, format := range []uint32{11, 12} {
		node := serveInMemory(t, func(cfg *server.Config) { cfg.MaxFormat = format })
		playAll(t, node, "settings history_revisions=1", "put a old", "put -ttl 1h a leased", "del a", "put b 1", "put b 2")
		play(t, node, step{"revert -change r2", `(?s)skipped 1 key with a lease.*nothing to revert`}, step{"list -count", `^1\n`})
	}
}

// A deleted folder returns at one revision, with a few requests, from the history and from the journal.
func TestRevertOfLargeDeletion(t *testing.T) {
	for _, history := range []string{"100", "1"} {
		node := serveInMemory(t)
		var requests atomic.Int32
		proxy := " -endpoints " + intercept(t, node, func(http.ResponseWriter, *http.Request) bool { return requests.Add(1) < 0 })
		playAll(t, node, "settings history_revisions="+history, "import -prefix p/"+settingsFile(2000, "old"))
		play(t, node,
			step{"del -prefix p/", `keyval: to undo this, run: keyval revert -prefix p/ -change r2 -endpoints`},
			step{"put p/new 1", `revision 3`},
			step{"put p/s0001 old", `revision 4`},
			step{"quota set p/ 1KiB", `1KiB`},
			step{"revert -change r2 -dry-run", `quota.*\nexit code 1`},
			step{"revert -change r2", `quota.*\nexit code 1`},
			step{"quota set p/ 1MiB", `1MiB`},
			step{"revert -change r2 -dry-run", `would revert 1999 keys`},
			step{"revert -change r2" + proxy, `reverted 1999 keys of r2 \(1999 written, 0 deleted\), revision 5`},
			step{"list -count p/", `^2001\n`},
			step{"revert -change r2" + proxy, `already have their earlier values; 2000 keys changed again.*and 1990 more\nexit code 3`})
		if n := requests.Load(); n > 60 {
			t.Errorf("with %s revisions of history: got %d requests, want a few", history, n)
		}
	}
}

// Other clients' keys lie between the file's, and change all the time.
func TestLargeImportIgnoresOtherKeys(t *testing.T) {
	node := serveInMemory(t)
	var interfere atomic.Pointer[string]
	proxy := intercept(t, node, func(_ http.ResponseWriter, r *http.Request) bool {
		if line := interfere.Load(); r.URL.Path == "/txn" {
			replay(t, node, *line)
		}
		return false
	})
	playAll(t, node, "settings max_operations=3", "put p/s0001x 1")
	interfere.Store(new("put p/s0001x 2"))
	play(t, node, step{"import -prefix p/ -endpoints " + proxy + settingsFile(5, "1"), `5 added.*, revision \d+;`})
	interfere.Store(new("put p/s0004 2"))
	play(t, node, step{"import -prefix p/ -endpoints " + proxy + settingsFile(5, "3"), `keeps changing.*\nexit code 3`})
	playAll(t, node, "put p/s0000x 1", "put p/s0002x 1") // more ranges than conditions
	play(t, node, step{"import -prefix p/ -endpoints " + proxy + settingsFile(5, "3"), `keeps changing.*\nexit code 3`})
}
