//go:build long

package program_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// keyval bench measures a cluster and leaves no keys in it. To compare log stores and sizes, it
// starts temporary clusters.
func TestBench(t *testing.T) {
	t.Parallel()
	n := newCluster(t, "inmem").found()
	type report struct {
		Name          string
		Nodes         int
		Writes, Reads struct {
			Count int
			P50   float64 `json:"p50_ms"`
			P99   float64 `json:"p99_ms"`
		}
		Failures map[string]int
	}
	for _, c := range []struct {
		name string
		args []string
		want []string
	}{
		{"a cluster", []string{"-endpoints", n.HTTP, "-read-ratio=0.5", "-rate=500"}, []string{n.HTTP + "/0"}},
		{"log stores", []string{"-log-stores=pebble:memtable=32MiB,cache=16MiB,bolt", "-nodes=1", "-turns=1", "-read-ratio=0.5", "-client=go"}, []string{"pebble:memtable=32MiB,cache=16MiB/1", "bolt/1"}},
		{"sizes", []string{"-nodes=1,3", "-turns=1", "-read-ratio=0.5", "-duration=1s"}, []string{"wal/1", "wal/3"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			r := runIn(t, dir, harness.Override(append([]string{"bench", "-o=json", "-duration=3s", "-keys=100", "-clients=8"}, c.args...))...)
			if r.code != 0 || r.stderr != "" {
				t.Fatalf("exit code %d: %s", r.code, r.stderr)
			}
			lines := strings.Split(strings.TrimSpace(r.stdout), "\n")
			if len(lines) != len(c.want) {
				t.Fatalf("it printed %d lines, want %d:\n%s", len(lines), len(c.want), r.stdout)
			}
			for i, line := range lines {
				var got report
				if err := json.Unmarshal([]byte(line), &got); err != nil {
					t.Fatal(err)
				}
				if fmt.Sprint(got.Name, "/", got.Nodes) != c.want[i] || got.Writes.Count == 0 || got.Reads.Count == 0 || len(got.Failures) > 0 ||
					got.Writes.P50 <= 0 || got.Writes.P99 < got.Writes.P50 {
					t.Errorf("it measured %s, want %s with reads and writes", line, c.want[i])
				}
			}
			if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
				t.Errorf("it left %v, %v", left, err)
			}
		})
	}
	// A flag overrides the environment, which may name a cluster in production.
	dir := t.TempDir()
	p := launch(t, dir, []string{"HOME=" + dir, "KEYVAL_ENDPOINTS=" + n.HTTP}, "bench", "-o=json", "-nodes=1", "-turns=1", "-duration=1s", "-keys=100")
	if code := p.Code(t); code != 0 || strings.Contains(p.Stdout.String(), n.HTTP) {
		t.Errorf("bench -nodes with KEYVAL_ENDPOINTS: exit code %d and %s%s, want a temporary cluster", code, p.Stdout.String(), p.Stderr.String())
	}
	for _, args := range [][]string{{"-nodes=3,"}, {"-nodes=3,10"}, {"-nodes=3,5", "-compare", n.HTTP}} {
		if r := run(t, append([]string{"bench"}, args...)...); r.code != 2 || !strings.Contains(r.stderr, "-nodes") {
			t.Errorf("bench %v: exit code %d and %q, want a usage error about -nodes", args, r.code, r.stderr)
		}
	}
	if r := run(t, "list", "-endpoints", n.HTTP, "-count"); r.stdout != "0\n" {
		t.Errorf("it left %s keys: %s", strings.TrimSpace(r.stdout), r.stderr)
	}
}

func TestBenchOverHTTPS(t *testing.T) {
	t.Parallel()
	s := newSecuredCluster(t)
	n := s.node(t)
	n.start()
	for _, client := range []string{"go", "http"} {
		got := run(t, "bench", "-ca", s.files.CA, "-cert", s.files.Cert, "-key", s.files.Key, "-endpoints", n.HTTP, "-duration=3s", "-clients=8", "-client", client)
		if got.code != 0 || !strings.Contains(got.stdout, "writes") {
			t.Errorf("-client %s: got %+v, want writes", client, got)
		}
	}
}
