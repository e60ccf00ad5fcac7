package harness

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Dir returns a new directory for the logs of nodes, whose names end with .log, and for other files.
// If the test fails, the end of each log is logged, and the directory is kept.
func Dir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "keyval-logs-")
	must(t, err)
	t.Cleanup(func() {
		if !t.Failed() {
			must(t, os.RemoveAll(dir))
			return
		}
		logs, _ := fs.Glob(os.DirFS(dir), "*.log") // the pattern is valid
		for _, name := range logs {
			text, _ := os.ReadFile(filepath.Join(dir, name)) // an unreadable log is an empty one
			t.Logf("%s ends with:\n%s", name, tail(string(text)))
		}
		t.Logf("the whole logs are in %s", dir)
	})
	return dir
}

// tail returns the last lines of a log. It keeps only the newest of each INFO message, and truncates
// very long lines.
func tail(log string) string {
	const mostLines, mostBytes = 15, 200
	seen := make(map[string]bool)
	var short []string
	for _, line := range slices.Backward(strings.Split(strings.TrimSuffix(log, "\n"), "\n")) {
		if _, event, found := strings.Cut(line, "level=INFO msg="); found {
			message, _, _ := strings.Cut(strings.TrimPrefix(event, `"`), `"`)
			if seen[message] {
				continue
			}
			seen[message] = true
		}
		if len(line) > mostBytes {
			line = line[:mostBytes] + "..."
		}
		if short = append(short, line); len(short) == mostLines {
			break
		}
	}
	slices.Reverse(short)
	return strings.Join(short, "\n")
}
