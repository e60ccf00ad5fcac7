// Package versionchecks finds the checks of the format version in the source. It forbids those that no
// node needs, and shows that tests notice a wrong one.
//
// For the latter, make version-controls compiles each package's tests once, with an overlay in which
// the environment can move any one check to the previous or the next version. The package's quick tests
// with Version, Upgrade or Release in their names must then fail.
package versionchecks

import (
	"os"
	"path"
	"slices"
	"testing"

	"github.com/forkbikash/keyval/core/command"
)

// readers are the packages that decode or apply old entries.
var readers = []string{"core/command", "core/fsm", "core/internal/inflight"}

// A node writes no old format, so no other code has a reason to ask for one.
func TestNoGatesForOldFormats(t *testing.T) {
	const first = 3 // a key's Version is compared with 0 and 1
	inReaders := 0
	for _, c := range findChecks(t, os.DirFS("../../../../.."), first, "client", "core", "apps/keyval") {
		switch {
		case slices.Contains(readers, path.Dir(c.file)):
			inReaders++
		case c.version <= command.OldestWritten:
			t.Errorf("%s:%d checks for format %d, but every cluster writes at least %d", c.file, c.line, c.version, command.OldestWritten)
		}
	}
	if inReaders == 0 {
		t.Error("found no checks at all")
	}
}
