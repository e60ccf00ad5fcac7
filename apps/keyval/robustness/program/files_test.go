//go:build long

package program_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client/api"
)

// Import reads back what export writes, in every format.
func TestExportImportRoundTrip(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "bolt", 1)
	// With this limit, the cluster accepts fewer keys per transaction than import sends by default.
	if a := c.nodes[0].ask(http.MethodPatch, "/settings", `{"max_operations":3}`); a.status != http.StatusOK {
		t.Fatal(a)
	}
	text := map[string]string{"A": "1", "B_2": "Zürich, \"here\"; it's $HOME\\\n", "C": "", "D": " x "}
	paths := map[string]string{"user/ann": "admin", "a=b,c;d": "#", "\ufeff": "\r\n\t", "é\n": "sep=;"}
	binary := map[string]string{"user/\xff": "\x00\xfe", "key": "value"}
	for format, sets := range map[string][]map[string]string{
		"keyval": {text, paths, binary},
		"csv":    {text, paths, binary},
		"tsv":    {text, paths, binary},
		"json":   {text, paths},
		"consul": {text, paths, {"a": "\xff"}},
		"env":    {text},
	} {
		want := map[string]string{}
		var lines bytes.Buffer
		for _, set := range sets {
			for key, value := range set {
				want[key] = value
				line, err := json.Marshal(api.KeyValue{Key: key, Value: []byte(value)})
				if err != nil {
					t.Fatal(err)
				}
				lines.Write(append(line, '\n'))
			}
		}
		file := filepath.Join(c.dir, "keys")
		if err := os.WriteFile(file, lines.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
		c.keyval("import", file)
		c.keyval("export", "-format", format, "-file", file)
		c.keyval("del", "-all")
		c.keyval("import", "-format", format, file)
		if got, err := c.nodes[0].keys(); err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: got %q, %v, want %q", format, got, err, want)
		}
		c.keyval("del", "-all")
	}
}

// The largest value that a cluster can accept survives export and import, although it is longer as
// JSON.
func TestExportImportLargestValue(t *testing.T) {
	t.Parallel()
	largest := 32 << 20
	if harness.Race { // ten times slower
		largest /= 8
	}
	c := startCluster(t, "wal", 1)
	if a := c.nodes[0].ask(http.MethodPatch, "/settings", fmt.Sprintf(`{"max_value_bytes":%d}`, largest)); a.status != http.StatusOK {
		t.Fatal(a)
	}
	value := bytes.Repeat([]byte("\xff\x00\n"), largest/3)
	file := filepath.Join(c.dir, "value")
	if err := os.WriteFile(file, value, 0o600); err != nil {
		t.Fatal(err)
	}
	c.keyval("put", "-file", file, "a")
	c.keyval("export", "-file", file)
	c.keyval("del", "a")
	c.keyval("import", file)
	if got := c.keyval("get", "a"); got != string(value) {
		t.Errorf("got %d bytes back, want %d", len(got), len(value))
	}
}

// A file with an error anywhere in it changes nothing.
func TestImportRejectsInvalidFiles(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "bolt", 1)
	file := filepath.Join(c.dir, "keys")
	writeLines(t, file, 300)
	good, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct{ command, text, want string }{
		"not UTF-8":     {"import", string(good) + "{\"key\":\"caf\xe9\",\"value\":\"1\"}\n", "line 301"},
		"unknown field": {"import", string(good) + `{"key":"a","value":"1","ttl":1}`, "line 301"},
		"transaction":   {"txn", "{\"success\":[\n{\"op\":\"put\",\"key\":\"caf\xe9\",\"value\":\"1\"}]}", "line 2"},
		"half a pair":   {"txn", "{\"success\":[\n{\"op\":\"put\",\"key\":\"\\ud83d\",\"value\":\"1\"}]}", "line 2"},
		"list twice":    {"txn", "{\"success\":[],\n\"success\":[]}", "line 2"},
	} {
		t.Run(name, func(t *testing.T) {
			if err := os.WriteFile(file, []byte(tt.text), 0o600); err != nil {
				t.Fatal(err)
			}
			p := c.command(tt.command, file)
			if code := p.Code(t); code != 2 || !strings.Contains(p.Stderr.String(), tt.want) {
				t.Errorf("it exited with %d, want 2 and %q: %s", code, tt.want, p.Stderr.String())
			}
			if got := c.keyval("list", "-count"); got != "0\n" {
				t.Errorf("got %q keys, want none", got)
			}
		})
	}
	// PowerShell writes a byte order mark before valid content.
	if err := os.WriteFile(file, bytes.Join([][]byte{[]byte("\ufeff"), []byte(`{"success":[{"op":"put","key":"a","value":"1"}]}`)}, nil), 0o600); err != nil {
		t.Fatal(err)
	}
	c.keyval("txn", file)
}
