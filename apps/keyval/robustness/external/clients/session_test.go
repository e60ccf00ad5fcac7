//go:build long

package clients

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// A step is one command of a session, with its expected output.
type step struct {
	notes   string // the comments before it
	command string
	etcd    string
	why     string // the reason why keyval's output differs
	keyval  string
}

// readSession reads a file in testdata/etcdctl. "# " starts a comment, "$ " a command, and "! " the
// reason why keyval prints something else.
func readSession(t *testing.T, file string) (all []*step) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	notes := ""
	var to *string
	for line := range strings.Lines(string(text)) {
		switch {
		case strings.HasPrefix(line, "# "):
			notes, to = notes+line, nil
		case strings.HasPrefix(line, "$ "):
			s := &step{notes: notes, command: strings.TrimSpace(line[2:])}
			all, notes, to = append(all, s), "", &s.etcd
		case strings.HasPrefix(line, "! ") && len(all) > 0:
			s := all[len(all)-1]
			s.why, to = strings.TrimSpace(line[2:]), &s.keyval
		case to != nil:
			*to += line
		case strings.TrimSpace(line) != "":
			t.Fatalf("%s: this belongs to no command: %s", file, line)
		}
	}
	for _, s := range all {
		s.etcd, s.keyval = strings.TrimSpace(s.etcd), strings.TrimSpace(s.keyval)
	}
	return all
}

func writeSession(t *testing.T, file string, all []*step) {
	t.Helper()
	var b strings.Builder
	for _, s := range all {
		if s.notes != "" && b.Len() > 0 {
			b.WriteString("\n")
		}
		b.WriteString(s.notes + "$ " + s.command + "\n" + line(s.etcd))
		if s.why != "" {
			b.WriteString("! " + s.why + "\n" + line(s.keyval))
		}
	}
	if err := os.WriteFile(file, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
}

func line(text string) string {
	if text == "" {
		return ""
	}
	return text + "\n"
}

// preamble defines the functions that a session's commands may call.
const preamble = `
trap 'kill $(jobs -p) 2> /dev/null' EXIT

# first N COMMAND... prints the first N lines of what COMMAND prints, and then ends it.
first() {
	lines=$1; shift
	rm -f pipe; mkfifo pipe
	"$@" > pipe 2>&1 & running=$!
	head -n "$lines" < pipe
	kill "$running" 2> /dev/null; wait "$running" 2> /dev/null
	true
}

# synced returns when every endpoint has applied what was committed before.
synced() {
	for endpoint in $(echo "$ETCDCTL_ENDPOINTS" | tr , ' '); do
		until ETCDCTL_ENDPOINTS=$endpoint etcdctl get synced > /dev/null 2>&1; do sleep 0.1; done
	done
}

# of leader|follower N prints column N of the status of such a node: 1 is where it is, 2 its id.
of() {
	case $1 in leader) leads=true ;; *) leads=false ;; esac
	etcdctl endpoint status | awk -F ', ' -v leads="$leads" -v column="$2" '$9 == leads { print $column; exit }'
}
`

// endOfStep is printed between two steps, with the exit code of the first.
const endOfStep = "=== end of step, "

// run carries out a session in one shell, with etcdctl on the path, and returns what each step prints.
func (c *cluster) run(t *testing.T, all []*step) []string {
	t.Helper()
	script := preamble
	for _, s := range all {
		script += fmt.Sprintf("{ %s\n} 2>&1; code=$?; echo; echo '%s'$code\n", s.command, endOfStep)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	sh := exec.CommandContext(ctx, "sh", "-c", script)
	sh.Dir = t.TempDir()
	sh.Env = harness.Env("PATH="+patient()+":"+os.Getenv("PATH"), "LC_ALL=C",
		"ETCDCTL_CACERT="+c.nodes[0].Certs.CA, "ETCDCTL_ENDPOINTS=https://"+strings.Join(c.nodes.Endpoints(), ",https://"))
	for i, m := range c.nodes {
		sh.Env = append(sh.Env, fmt.Sprintf("NODE%d=%s", i+1, m.HTTP), fmt.Sprintf("PEER%d=%s", i+1, m.Raft))
	}
	sh.WaitDelay = time.Second
	out, err := sh.CombinedOutput()
	parts := strings.Split(string(out), endOfStep)
	if err != nil || len(parts) != len(all)+1 {
		t.Fatalf("the session ended after %d of %d steps: %v\n%s", len(parts)-1, len(all), err, out)
	}
	said := make([]string, len(all))
	for i := range all {
		said[i] = parts[i]
		if i > 0 {
			_, said[i], _ = strings.Cut(said[i], "\n")
		}
		said[i] = strings.TrimSpace(said[i])
		if code, _, _ := strings.Cut(parts[i+1], "\n"); code != "0" {
			said[i] = strings.TrimSpace(said[i] + "\n(exit code " + code + ")")
		}
		said[i] = c.comparable(said[i])
	}
	return said
}

// patient returns a directory with an etcdctl wrapper that has longer timeouts, for busy machines. The
// defaults are 2 seconds with a login, and 5 seconds without.
func patient() string { return filepath.Join(programs, "patient") }

// makePatient writes the wrapper.
func makePatient() error {
	script := fmt.Sprintf("#!/bin/sh\nexec '%s' --dial-timeout=1m --command-timeout=1m \"$@\"\n", filepath.Join(programs, "etcdctl"))
	if err := os.Mkdir(patient(), 0o700); err != nil {
		return err
	}
	return harness.WriteProgram(filepath.Join(patient(), "etcdctl"), script)
}

// varying lists the output that differs between runs, and its placeholders.
var varying = []struct {
	pattern *regexp.Regexp
	instead string
}{
	{regexp.MustCompile(`(?m)^\{"level":.*\n?`), ""},     // the client's log lines
	{regexp.MustCompile(` +([0-9a-f]{10,15})\b`), " $1"}, // etcdctl pads IDs to 16 digits
	{regexp.MustCompile(`\b[0-9a-f]{10,16}\b`), "ID"},
	{regexp.MustCompile(`\b(lease |door/|mayor/)[0-9a-f]+\b`), "${1}ID"},
	{regexp.MustCompile(`"(cluster_id|member_id|lease|id|ID|leader)":\d+`), `"$1":ID`},
	{regexp.MustCompile(`"(ClusterID|MemberID|RaftTerm|Lease)" : [1-9]\d*`), `"$1" : N`},
	{regexp.MustCompile(`"((?:raft|Raft)[A-Za-z_]*|db[A-Za-z_]*|hash[a-z_]*)":\d+`), `"$1":N`},
	{regexp.MustCompile(`AuthRevision: \d+`), "AuthRevision: N"},
	{regexp.MustCompile(`[0-9.]+(ns|µs|ms|s)\b`), "TIME"},
}

// comparable returns text without the parts that differ between runs.
func (c *cluster) comparable(text string) string {
	for i, m := range c.nodes {
		text = strings.ReplaceAll(text, m.HTTP, fmt.Sprintf("NODE%d", i+1))
		text = strings.ReplaceAll(text, m.Raft, fmt.Sprintf("PEER%d", i+1))
	}
	for _, v := range varying {
		text = v.pattern.ReplaceAllString(text, v.instead)
	}
	return text
}

// update rewrites the files with the commands' output: that of etcd, and that of keyval where the file
// gives a reason for a difference.
func update() bool { return os.Getenv("KEYVAL_TEST_UPDATE") != "" }

// TestEtcdctl checks that etcdctl prints the same with keyval as with etcd.
func TestEtcdctl(t *testing.T) {
	files, err := filepath.Glob("testdata/etcdctl/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("there are no sessions", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			t.Run("etcd", func(t *testing.T) { runOnEtcd(t, harness.NeedEtcd(t), file) })
			t.Run("keyval", func(t *testing.T) {
				all := readSession(t, file)
				for i, said := range startProgram(t, keyval(), 3, harness.NewCertificates(t)).run(t, all) {
					s := all[i]
					switch {
					case s.why != "" && update():
						s.keyval = said
					case s.why == "" && said != s.etcd:
						t.Errorf("%s\nprints\n%s\nand with etcd\n%s", s.command, said, s.etcd)
					case s.why != "" && said != s.keyval:
						t.Errorf("%s\nprints\n%s\nand not\n%s", s.command, said, s.keyval)
					}
				}
				if update() {
					writeSession(t, file, all)
				}
			})
		})
	}
}

func runOnEtcd(t *testing.T, program, file string) {
	all := readSession(t, file)
	// A follower of etcd answers about leases and permissions from its own state, which may lag.
	nodes := 1
	if filepath.Base(file) == "cluster.txt" {
		nodes = 3
	}
	for i, said := range startProgram(t, program, nodes, harness.NewCertificates(t)).run(t, all) {
		if said != all[i].etcd && !update() {
			t.Errorf("%s\nprints\n%s\nand not\n%s", all[i].command, said, all[i].etcd)
		}
		all[i].etcd = said
	}
	if update() {
		writeSession(t, file, all)
	}
}
