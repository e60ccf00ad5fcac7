package datadir

import (
	"strings"

	"github.com/forkbikash/keyval/storage/storecheck"
)

// ScratchPrefix begins the name of each temporary directory that a command creates in a data directory.
// A command that is killed leaves one behind, which must not keep a node from starting.
const ScratchPrefix = storecheck.ScratchPrefix

// IsScratch reports whether name is that of such a directory.
func IsScratch(name string) bool { return strings.HasPrefix(name, ScratchPrefix) }
