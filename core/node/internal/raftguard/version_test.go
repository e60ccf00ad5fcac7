package raftguard

import (
	"runtime/debug"
	"strings"
	"testing"
)

func TestCheckVersion(t *testing.T) {
	for _, tt := range []struct {
		name, version string
		replace       *debug.Module
		want          string // in the error
	}{
		{"tested", raftVersion, nil, ""},
		{"newer", "v1.8.0", nil, "raft v1.8.0"},
		{"replaced by the tested one", "v1.8.0", &debug.Module{Path: raftModule, Version: raftVersion}, ""},
		{"replaced by an older one", raftVersion, &debug.Module{Path: raftModule, Version: "v1.7.2"}, "raft v1.7.2"},
		{"fork", raftVersion, &debug.Module{Path: "example.com/raft", Version: raftVersion}, "example.com/raft"},
		{"directory", raftVersion, &debug.Module{Path: "../raft", Version: "(devel)"}, "../raft"},
	} {
		err := checkVersion([]*debug.Module{{Path: raftModule + "-wal", Version: "v0.4.0"}, {Path: raftModule, Version: tt.version, Replace: tt.replace}})
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want %q", tt.name, err, tt.want)
		}
	}
}
