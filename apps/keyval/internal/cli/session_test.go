package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/addons"
	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

// TestClientCommands replays sessions with a node. The files list each command, its output, and its
// exit code if that is not 0.
func TestClientCommands(t *testing.T) {
	for _, name := range []string{"client.txt", "coordination.txt", "access.txt", "arguments.txt", "history.txt", "spellings.txt", "hints.txt", "import.txt", "revertchange.txt"} {
		t.Run(name, func(t *testing.T) { replaySession(t, filepath.Join("testdata", name)) })
	}
}

func replaySession(t *testing.T, file string) {
	t.Helper()
	node := serveInMemory(t)
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	var leases leaseNames
	for line := range strings.Lines(string(want)) {
		if command, ok := strings.CutPrefix(line, "$ keyval "); ok {
			got.WriteString(line + leases.name(replay(t, node, leases.ids(strings.TrimSuffix(command, "\n")))))
		} else if strings.HasPrefix(line, "#") || line == "\n" {
			got.WriteString(line)
		}
	}
	if *update {
		if err := os.WriteFile(file, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	wanted := strings.Split(string(want), "\n")
	for i, line := range strings.Split(got.String(), "\n") {
		if i >= len(wanted) || line != wanted[i] {
			t.Fatalf("%s:%d: if this is right, run the test with -update:\n%s", file, i+1, line)
		}
	}
}

// leaseNames are the ids of leases, which sessions name LEASE1, LEASE2 and so on.
type leaseNames []string

var leaseID = regexp.MustCompile(`\b[0-9]{14,}\b`)

// name replaces ids by names.
func (l *leaseNames) name(output string) string {
	return leaseID.ReplaceAllStringFunc(output, func(id string) string {
		if !slices.Contains(*l, id) {
			*l = append(*l, id)
		}
		return fmt.Sprint("LEASE", 1+slices.Index(*l, id))
	})
}

// ids replaces names by ids.
func (l *leaseNames) ids(command string) string {
	for i, id := range *l {
		command = strings.ReplaceAll(command, fmt.Sprint("LEASE", i+1), id)
	}
	return command
}

// timestamp matches the times of the history.
var timestamp = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)`)

// replay runs a command line, and returns all that it prints. It may end with
// <<< TEXT, as in bash.
func replay(t *testing.T, node server.Config, line string) string {
	t.Helper()
	words := shellWords(t, strings.ReplaceAll(line, "-endpoints localhost:11000", "-endpoints "+node.HTTPAddr)) // as it was printed
	stdin := ""
	if n := len(words); n > 2 && words[n-2] == "<<<" {
		words, stdin = words[:n-2], words[n-1]+"\n"
	}
	var out bytes.Buffer
	p := program{
		plugs:   plugs.Builtin(),
		Version: testVersion,
		Stdin:   strings.NewReader(stdin), Stdout: &out, Stderr: &out,
		Getenv: func(name string) string {
			if name == cmdline.EndpointsVariable {
				return node.HTTPAddr
			}
			return ""
		},
		Environ: func() []string { return nil },
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if code := p.run(ctx, append([]string{"keyval"}, words...)); code != 0 {
		fmt.Fprintf(&out, "exit code %d\n", code)
	}
	text := strings.NewReplacer(node.HTTPAddr, "localhost:11000", node.RaftAddr, "localhost:12000", testVersion, "VERSION").Replace(out.String())
	text = timestamp.ReplaceAllString(text, "TIME")
	if id := clusterID(t, node); id != "" {
		text = strings.ReplaceAll(text, id, "CLUSTER1")
	}
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	return text
}

func clusterID(t *testing.T, node server.Config) string {
	t.Helper()
	resp, err := http.Head("http://" + node.HTTPAddr + "/status")
	if err == nil {
		err = resp.Body.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return resp.Header.Get(api.HeaderCluster)
}

// shellWords splits a line like a shell that supports only single quotes.
func shellWords(t *testing.T, line string) (words []string) {
	t.Helper()
	var word strings.Builder
	quoted, begun := false, false
	for _, r := range line + " " {
		switch {
		case r == '\'':
			quoted, begun = !quoted, true
		case r == ' ' && !quoted:
			if begun {
				words = append(words, word.String())
			}
			word.Reset()
			begun = false
		default:
			word.WriteRune(r)
			begun = true
		}
	}
	if quoted {
		t.Fatalf("a quote does not end: %s", line)
	}
	return words
}

// serveInMemory runs a node for as long as the test.
func serveInMemory(t *testing.T, options ...func(*server.Config)) server.Config {
	t.Helper()
	cfg := defaults()
	cfg.ID, cfg.Dir, cfg.LogStore.Name = "node0", "", plugs.InMemory
	cfg.HTTPAddr, cfg.RaftAddr = freeAddr(t), freeAddr(t)
	cfg.Settings = &commandpb.Settings{QuotaBytes: new(uint64(4 << 30))} // the default depends on the machine
	for _, option := range options {
		option(&cfg)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- addons.Serve(ctx, cfg, plugs.Builtin(), io.Discard, io.Discard) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Errorf("the node ended with %v", err)
		}
	})
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		resp, err := http.Get("http://" + cfg.HTTPAddr + "/readyz")
		if err == nil {
			err = resp.Body.Close()
		}
		switch {
		case err == nil && resp.StatusCode == http.StatusOK:
			return cfg
		case time.Now().After(end):
			t.Fatalf("the node is not ready: %v", err)
		}
	}
}

func freeAddr(t *testing.T) string {
	t.Helper()
	addrs, err := fleet.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	return addrs[0]
}

// Without FILE, keyval debug writes to the current directory, unless that is in a source checkout.
func TestDebugDefaultFile(t *testing.T) {
	node := serveInMemory(t)
	root, temp := t.TempDir(), t.TempDir()
	if exec.Command("git", "-C", root, "rev-parse").Run() == nil {
		t.Skip("the temporary directory is in a checkout")
	}
	t.Setenv("TMPDIR", temp)
	t.Setenv("TMP", temp) // on Windows
	dir := filepath.Join(root, "src")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	archive := func(in, output string) string {
		t.Helper()
		files, err := filepath.Glob(filepath.Join(in, "keyval-debug-*.tar.gz"))
		if err != nil || len(files) != 1 {
			t.Fatalf("got the archives %q in %s, %v; want one. The output is %q", files, in, err, output)
		}
		if err := os.Remove(files[0]); err != nil {
			t.Fatal(err)
		}
		return files[0]
	}

	got := replay(t, node, "debug")
	if want := "wrote " + filepath.Base(archive(dir, got)) + ": it is in " + dir; !strings.HasPrefix(got, want) {
		t.Errorf("outside a checkout: got %q, want %q", got, want)
	}

	if err := os.Mkdir(filepath.Join(root, ".git"), 0o700); err != nil {
		t.Fatal(err)
	}
	got = replay(t, node, "debug")
	if want := "wrote " + archive(filepath.Join(temp, "*"), got); !strings.Contains(got, want) || !strings.Contains(got, "source checkout") {
		t.Errorf("in a checkout: got %q, want the reason and %q", got, want)
	}
	archive(dir, replay(t, node, "debug keyval-debug-named.tar.gz"))
}

func TestQuotaBelowUsageWarns(t *testing.T) {
	node := serveInMemory(t)
	replay(t, node, "put color blue")
	for quota, warns := range map[string]bool{"8": true, "8GiB": false, "0": false} {
		if got := replay(t, node, "settings quota_bytes="+quota); strings.Contains(got, "warning") != warns {
			t.Errorf("a quota of %s: got %q, want a warning: %t", quota, got, warns)
		}
	}
}

// A shell extends the word to the longest prefix of all candidates.
func TestCompletionHidesNoKey(t *testing.T) {
	node := serveInMemory(t)
	var keys strings.Builder
	for i := range maxCandidates + 1 {
		fmt.Fprintf(&keys, "app/a/x%05d,v\n", i)
	}
	replay(t, node, "import -format csv:no-header - <<< '"+keys.String()+"app/b/x,v\nzoo/a b,v\nzoo/cat,v'")
	for word, want := range map[string]string{"": "app/ zoo/", "app/": "app/a/ app/b/", "app/a/": "app/a/ app/a/x00000", "zoo/": "zoo/ zoo/cat", "zoo/c": "zoo/cat"} {
		var got []string
		for deadline := time.Now().Add(time.Minute); len(got) == 0 && time.Now().Before(deadline); { // completion gives up quickly
			got = strings.Fields(replay(t, node, "__complete del -prefix '"+word+"'"))
		}
		if text := strings.Join(got[:min(2, len(got))], " "); text != want {
			t.Errorf("%q: the candidates begin with %q, want %q", word, text, want)
		}
	}
}
