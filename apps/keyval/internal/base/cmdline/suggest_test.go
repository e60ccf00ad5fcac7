package cmdline

import (
	"maps"
	"strings"
	"testing"
)

func TestClosest(t *testing.T) {
	words := []string{"status", "serve", "get", "members"}
	for word, want := range map[string]string{
		"stauts": "status", "statu": "status", "sttus": "status", "statuss": "status",
		"sevre": "serve", "gte": "get", "member": "members", "": "", "x": "", "list": "", "node0": "",
	} {
		if got := closest(word, words); got != want {
			t.Errorf("closest(%q): got %q, want %q", word, got, want)
		}
	}
}

func TestMisspelledVariables(t *testing.T) {
	known := []string{"KEYVAL_ID", "KEYVAL_LOG_STORE", "KEYVAL_HADDR", "KEYVAL_DIR"}
	for _, tt := range []struct {
		variable, want string
	}{
		{"KEYVAL_ID=node0", ""},
		{"KEYVAL_LOGSTORE=wal", "KEYVAL_LOG_STORE"},
		{"KEYVAL_IDD=node0", "KEYVAL_ID"},
		{"KEYVAL_HADR=:1", "KEYVAL_HADDR"},
		{"KEYVAL_SERVICE_HOST=10.0.0.1", ""},
		{"KEYVAL_PORT_11000_TCP_ADDR=10.0.0.1", ""},
		{"KEYVAL_TEST_BINARY=x", ""},
		{"OTHER_ID=x", ""},
		{"KEYVAL_LOG_STORE", ""},
	} {
		name, _, _ := strings.Cut(tt.variable, "=")
		want := map[string]string{}
		if tt.want != "" {
			want[name] = tt.want
		}
		if got := misspelt([]string{tt.variable}, known); !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", tt.variable, got, want)
		}
	}
}
