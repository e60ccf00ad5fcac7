package app

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// Another client writes just before a transaction of an import, which changes a to d and leaves e alone.
func TestImportWithConcurrentWriter(t *testing.T) {
	node := serveInMemory(t)
	for name, tt := range map[string]struct {
		operations       int     // per transaction
		before           []int32 // the transactions that the other client precedes
		other            string
		says             string
		conflict         bool
		imported, undone string // the values, in the order of their keys
	}{
		"a written key":           {8, []int32{1}, "put p/a 1", "3 changed, 2 unchanged", false, "11110", "10000"},
		"an unchanged key":        {8, []int32{1}, "put p/e 7", "5 changed", false, "11110", "00007"},
		"a deletion":              {8, []int32{1}, "del p/e", "1 added", false, "11110", "0000"},
		"another key":             {8, []int32{1}, "put p/x 7", "4 changed", false, "111107", "000007"},
		"every attempt":           {8, []int32{1, 2, 3, 4, 5}, "put p/a 7", "nothing was stored", true, "70000", ""},
		"no room for a condition": {4, []int32{1}, "put p/e 7", `changed "p/e" during`, true, "11117", "00007"},
		"midway, a pending key":   {2, []int32{2}, "put p/c 7", "2 keys stored so far", true, "11700", "11700"},
		"midway, a written key":   {2, []int32{2}, "put p/a 0", `changed "p/a" during`, true, "01110", "00000"},
		"midway, another key":     {2, []int32{2}, "put p/x 7", `also reverts "p/x", which`, false, "111107", "00000"},
	} {
		t.Run(name, func(t *testing.T) {
			replay(t, node, "del -prefix p/")
			replay(t, node, "import <<< 'p: {a: 0, b: 0, c: 0, d: 0, e: 0}'")
			replay(t, node, fmt.Sprint("settings max_operations=", tt.operations))
			var transactions atomic.Int32
			forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.HTTPAddr})
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/stream" { // it would hide the transactions
					http.NotFound(w, r)
					return
				}
				if r.URL.Path == "/txn" && slices.Contains(tt.before, transactions.Add(1)) {
					replay(t, node, tt.other)
				}
				forward.ServeHTTP(w, r)
			}))
			defer proxy.Close()
			check := func(when, want string) {
				t.Helper()
				if got := regexp.MustCompile(`\D`).ReplaceAllString(replay(t, node, "export p/ -format env"), ""); got != want {
					t.Errorf("after the %s: got the values %s, want %s", when, got, want)
				}
			}

			got := replay(t, node, "import -prefix p/ -endpoints "+proxy.URL+` <<< '{"a":1,"b":1,"c":1,"d":1,"e":0}'`)
			if !strings.Contains(got, tt.says) || strings.Contains(got, "exit code 3") != tt.conflict {
				t.Errorf("got %q, want %q and a conflict: %t", got, tt.says, tt.conflict)
			}
			check("import", tt.imported)
			if tt.undone != "" {
				replay(t, node, regexp.MustCompile(`revert -prefix .*`).FindString(got))
				check("undo", tt.undone)
			}
		})
	}
}

func TestImportDryRunNeedsNoCluster(t *testing.T) {
	got := replay(t, serveInMemory(t), "import -dry-run -endpoints "+freeAddr(t)+" <<< 'a=1'")
	if !strings.HasSuffix(got, "would store 1 key\n") || !strings.Contains(got, "cannot tell") {
		t.Errorf("got %q, want the preview, and a note that nothing was compared", got)
	}
}

func TestExportWarnsOfExtension(t *testing.T) {
	node, dir := serveInMemory(t), t.TempDir()
	for _, tt := range []struct{ file, flags, want string }{
		{"a.CSV", "", "use -format csv"},
		{".env.local", "", "use -format env"},
		{"a.json", "-format csv", "use -format json"},
		{"a.toml", "", "cannot write"},
		{"a.jsonl", "", ""},
		{"b.json", "-format consul", ""},
		{"a.out", "", ""},
	} {
		got := replay(t, node, "export -file '"+filepath.Join(dir, tt.file)+"' "+tt.flags)
		if !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") || strings.Contains(got, "exit code") {
			t.Errorf("%s %s: got %q, want %q", tt.file, tt.flags, got, tt.want)
		}
	}
}
