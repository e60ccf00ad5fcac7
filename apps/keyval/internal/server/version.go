package server

import "runtime/debug"

const modulePath = "github.com/forkbikash/keyval/apps/keyval"

// ModuleVersion returns the version of keyval, which may be a dependency of another main module.
func ModuleVersion() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "(unknown)"
	}
	for _, m := range append(info.Deps, &info.Main) {
		if m.Path == modulePath && m.Version != "" {
			return m.Version
		}
	}
	return "(devel)"
}
