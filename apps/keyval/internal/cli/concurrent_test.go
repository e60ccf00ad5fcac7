package cli

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

// An undo checks keys and then writes them, in several requests. Another client writes one of the keys
// before each of those requests in turn, and the undo must keep that write.
func TestUndoKeepsConcurrentWrite(t *testing.T) {
	node := serveInMemory(t)
	setUp := []string{"del -prefix p/", "import -format yaml <<< 'p: {a: 0, b: 0}'"}
	archive := archived(t, node, nil, setUp...)
	const change = `import -prefix p/ -prune <<< '{"a":1,"c":1}'` // changes a, deletes b and creates c
	for name, tt := range map[string]struct {
		mistake, plan string // the last one prints the undo
		other         string
		oldCluster    bool // the client has to send a transaction
	}{
		"del, key recreated":                 {"del -prefix p/", "", "put p/b other", false},
		"del, key recreated, transaction":    {"del -prefix p/", "", "put p/b other", true},
		"del of one key, transaction":        {"del -prefix p/b", "", "put p/b other", true},
		"import, created key":                {change, "", "put p/c other", false},
		"import, created key, transaction":   {change, "", "put p/c other", true},
		"import, changed key, transaction":   {change, "", "put p/a other", true},
		"import of one key, transaction":     {`import -prefix p/ <<< '{"a":1}'`, "", "put p/a other", true},
		"import in batches":                  {`import -prefix p/ -batch 1 <<< '{"a":1,"c":1}'`, "", "put p/c other", false},
		"dry run, key recreated":             {change, "revert -prefix p/ -to r1 -dry-run", "put p/b other", false},
		"dry run of archive, key recreated":  {change, "revert -prefix p/ -to r1 -dry-run -archive " + archive, "put p/b other", false},
		"dry run of archive, only one key":   {"del p/b", "revert -prefix p/ -to r1 -dry-run -archive " + archive, "put p/b other", false},
		"dry run of archive, key to delete":  {change, "revert -prefix p/ -to r1 -dry-run -archive " + archive, "put p/c other", false},
		"dry run of archive, key to replace": {"put p/a 1", "revert -prefix p/ -to r1 -dry-run -archive " + archive, "put p/a other", false},
	} {
		t.Run(name, func(t *testing.T) {
			var left atomic.Int32 // requests until the other client writes
			var written atomic.Bool
			proxy := intercept(t, node, func(w http.ResponseWriter, r *http.Request) bool {
				if tt.oldCluster && r.URL.Path == "/status" {
					w.Header().Set(api.HeaderNode, node.ID)
					_, _ = fmt.Fprintf(w, `{"min_version":%d}`, api.RevertChangeVersion-1)
					return true
				}
				if left.Add(-1) == 0 {
					written.Store(!strings.Contains(replay(t, node, tt.other), "exit code"))
				}
				return false
			})
			for before := int32(1); ; before++ {
				playAll(t, node, setUp...)
				printed := play(t, node, step{tt.mistake, ""})
				if tt.plan != "" {
					printed = play(t, node, step{tt.plan, ""})
				}
				undo := regexp.MustCompile(`revert -.*`).FindString(printed)
				undo = strings.Replace(undo, " -endpoints localhost:11000", "", 1) + " -endpoints " + proxy
				left.Store(before)
				written.Store(false)
				got := replay(t, node, undo)
				if !written.Load() {
					if values := replay(t, node, "export p/ -format env"); before == 1 || strings.Contains(got, "exit code") || strings.Count(values, "0") != 2 {
						t.Errorf("keyval %s, undisturbed: got %q, and the keys %q", undo, got, values)
					}
					return
				}
				if key := strings.Fields(tt.other)[1]; replay(t, node, "get "+key) != "other\n" {
					t.Fatalf("keyval %s has overwritten a write to %s before its request %d: %s", undo, key, before, got)
				}
			}
		})
	}
}

// A restore saves no copy of a new cluster. If another client writes before the restore's last look at
// the keys, the cluster is no longer new.
func TestRestoreSavesConcurrentWrite(t *testing.T) {
	staging, file := serveInMemory(t), " '"+filepath.Join(t.TempDir(), "backup")+"'"
	playAll(t, staging, "put test 1", "backup"+file)
	for before := int32(1); ; before++ {
		dir := saveDir(t)
		node := serveInMemory(t)
		var looks atomic.Int32
		proxy := intercept(t, node, func(_ http.ResponseWriter, r *http.Request) bool {
			if r.URL.Path == "/keys" && looks.Add(1) == before {
				replay(t, node, "put order paid")
			}
			return false
		})
		got := play(t, node, step{"restore -endpoints " + proxy + file, "restored 1 key"})
		if looks.Load() < before && before > 1 {
			return
		}
		if saved, err := os.ReadDir(dir); len(saved) != 1 {
			t.Fatalf("a write before listing %d: got the saved files %v and error %v, want one: %s", before, saved, err, got)
		}
	}
}
