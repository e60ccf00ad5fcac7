package cli

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// importKeys returns the command that stores n keys under a prefix.
func importKeys(prefix string, n int, value string) string {
	return "import -prefix " + prefix + settingsFile(n, value)
}

func TestUndoIsPrintedOnlyIfItWorks(t *testing.T) {
	const (
		lasting = `^deleted.*\nkeyval: to undo this, run: `
		brief   = `may last only as long as the recent history: for 99999 more revisions.*\n.*to undo this, soon run: `
		lost    = `^keyval: warning: this cannot be undone: .*64KiB.*\ndeleted.*\n$`
	)
	for name, tt := range map[string]struct {
		keys, size int
		del, want  string
	}{
		"small":                  {3, 10, "-prefix p/", lasting},
		"beyond the journal":     {30, 1000, "-prefix p/", brief},
		"beyond the history":     {70, 1000, "-prefix p/", lost},
		"small keys beyond it":   {900, 1, "-prefix p/", lost},
		"all keys":               {70, 1000, "-all", lost},
		"an open end":            {70, 1000, "-from p/ -all", lost},
		"two bounds":             {30, 1000, "-from p/ -to q", brief},
		"a small part of a lot":  {70, 1000, "-from o -to p", lasting},
		"a long message for all": {30, 1, "-prefix p/ -m " + strings.Repeat("m", 200), brief},
	} {
		t.Run(name, func(t *testing.T) {
			node := serveInMemory(t)
			playAll(t, node, importKeys("p/", tt.keys, strings.Repeat("x", tt.size)), "put other 1", "settings history_bytes=64KiB journal_bytes=128KiB")
			before := replay(t, node, "export")
			dryRun := replay(t, node, "del -dry-run "+tt.del)
			if warns := strings.Contains(dryRun, "warning"); warns != (tt.want != lasting) {
				t.Errorf("the dry run warns: %t; it ends in %q", warns, dryRun[max(0, len(dryRun)-200):])
			}
			printed := play(t, node, step{"del " + tt.del, tt.want})
			if tt.want == lost {
				return
			}
			if tt.want == lasting {
				playAll(t, node, "settings history_revisions=1")
			}
			_, undo, _ := strings.Cut(printed, "run: keyval ")
			playAll(t, node, "put later 1", "del later", strings.TrimSpace(undo))
			if got, want := strings.Count(replay(t, node, "export"), "\n"), strings.Count(before, "\n"); got != want {
				t.Errorf("after the undo, there are %d keys, want %d", got, want)
			}
		})
	}
}

func TestUndoOfManyKeysIsBrief(t *testing.T) {
	node := serveInMemory(t)
	playAll(t, node, "settings journal_bytes=1GiB", importKeys("p/", 10_000, "x"))
	play(t, node, step{"del -prefix p/ -dry-run -o raw", "^10000\n$"}, step{"put p/more x", ""}, step{"del -prefix p/", "to undo this, soon run"})
}

func TestImportPromisesNoUndoThatFails(t *testing.T) {
	node, large := serveInMemory(t), strings.Repeat("x", 1000)
	play(t, node, step{"settings history_bytes=64KiB journal_bytes=128KiB", ""},
		step{importKeys("p/", 70, large), "(?s)may last only.*to undo this, soon run"},
		step{importKeys("p/ -dry-run", 70, "y"), "cannot be undone"},
		step{importKeys("p/", 70, "y"), "(?s)cannot be undone.*revision 2\n$"},
		step{"settings journal_bytes=0 history_revisions=3", ""},
		step{importKeys("q/ -batch 1", 3, "x"), "(?s)cannot be undone: .*history_revisions.*revisions 3 to 5\n$"})
}

func TestUndoOfDeletion(t *testing.T) {
	play(t, serveInMemory(t), step{"put svc/a 1 -ttl 600", ""}, step{"put svc/b 1", ""},
		step{"del -prefix svc/", "(?s)keys with a lease, .* at least 1\n.*to undo this"},
		step{"put svc/a 1 -ttl 600", ""}, step{"del -prefix svc/", "keys with a lease.*\ndeleted 1 key.*\n$"},
		// The user may be allowed to read no more than the undo names.
		step{"put team/x-2 1", ""}, step{"del -from team/x-1 -to team/x-3", "revert -prefix team/x- -change"},
		step{"put app/b 1", ""}, step{"del -from app/a -to app0", "revert -prefix app/ -change"},
		step{"put -- -é 1", ""}, step{"del -from=-à -to=-ü", "revert -prefix=- -change"})
}

func TestRevertFromArchiveIsOneRevision(t *testing.T) {
	node := serveInMemory(t)
	revert := "revert -prefix p/ -to r1 -archive " + archived(t, node, nil, importKeys("p/", 200, "x"))
	play(t, node, step{"del -prefix p/", "revision 2"}, step{revert, `^(keyval: the archive.*\n)?reverted 200 keys.*revision 3\n`})

	// Another client writes one of them, just before each of the first transactions.
	var disturbed atomic.Int32
	proxy := intercept(t, node, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/txn" && disturbed.Add(-1) >= 0 {
			replay(t, node, fmt.Sprintf("put p/s%04d other", disturbed.Load()))
		}
		return false
	})
	play(t, node, step{"del -prefix p/", "revision 4"})
	disturbed.Store(1)
	play(t, node, step{revert + " -expect 4 -endpoints " + proxy, "nothing was reverted, because 1 key changed.*p/s0000.*\nexit code 3"})
	disturbed.Store(100)
	play(t, node, step{revert + " -endpoints " + proxy, "nothing was reverted, because other clients keep writing.*\nexit code 3"})
	disturbed.Store(2)
	play(t, node, step{revert + " -endpoints " + proxy, "reverted 200 keys"})
}

func TestLargeRevertFromArchiveKeepsConcurrentWrite(t *testing.T) {
	node := serveInMemory(t)
	value := strings.Repeat("x", 900<<10)
	revert := "revert -prefix p/ -to r2 -archive " + archived(t, node, nil, importKeys("p/a/", 4, value), importKeys("p/b/", 2, value))
	var transactions atomic.Int32
	proxy := intercept(t, node, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/txn" && transactions.Add(1) == 2 {
			replay(t, node, "put p/b/s0001 concurrent")
		}
		return false
	})
	play(t, node, step{"del -prefix p/", ""},
		step{revert + " -endpoints " + proxy, "(?s)not atomic: it takes 2 .*reverted 5 keys.*p/b/s0001.*exit code 3"}, step{"get p/b/s0001", "concurrent"})
}

func TestBenchLeavesOtherKeysTheirHistory(t *testing.T) {
	node := serveInMemory(t)
	const bench = "bench -duration 100ms -clients 2 -keys 20 -value-size 1000"
	play(t, node, step{"settings history_revisions=5 journal_bytes=4KiB", ""}, step{"put shop/a 1", ""}, step{"put shop/b 1", ""}, step{"del shop/b", ""},
		step{bench, "has 1 key, .*-nodes 3, or add -yes\nexit code 2"})
	for _, client := range []string{"http", "go"} {
		for deadline := time.Now().Add(time.Minute); strings.Contains(replay(t, node, bench+" -yes -client "+client), "exit code"); { // the machine may be too busy
			if time.Now().After(deadline) {
				t.Fatalf("no run with the client %s has succeeded", client)
			}
		}
	}
	play(t, node, step{"list -count", "^1\n"}, step{"status -o json", `"journal_bytes":\d{3}\b`}, step{"revert -prefix shop/ -to r2", "reverted 1 key"})
}
