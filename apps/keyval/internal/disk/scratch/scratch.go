// Package scratch names the temporary directories that commands create in a data directory. A command
// that is killed leaves one behind, which must not keep a node from starting.
package scratch

import "strings"

// Prefix begins the name of each such directory.
const Prefix = ".keyval-scratch-"

// Is reports whether name is that of such a directory.
func Is(name string) bool { return strings.HasPrefix(name, Prefix) }
