package raftguard

import (
	"fmt"
	"runtime/debug"
)

// The release of hashicorp/raft that this package is written for; see "Before an upgrade" in doc.go.
const (
	raftModule  = "github.com/hashicorp/raft"
	raftVersion = "v1.7.3"
)

// CheckVersion returns an error if the program's build information lists another hashicorp/raft.
func CheckVersion() error {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return nil
	}
	return checkVersion(info.Deps)
}

func checkVersion(deps []*debug.Module) error {
	for _, m := range deps {
		if m.Path != raftModule {
			continue
		}
		if m.Replace != nil {
			m = m.Replace
		}
		if m.Path != raftModule || m.Version != raftVersion {
			return fmt.Errorf("the program is built with %s %s, but keyval relies on the internals of %s %s", m.Path, m.Version, raftModule, raftVersion)
		}
	}
	return nil
}
