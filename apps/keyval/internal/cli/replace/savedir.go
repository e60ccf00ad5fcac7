package replace

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
)

// saveDir creates the directory for the states that are saved without -save. nodeDir is KEYVAL_DIR.
//
// The working directory may be a checkout. A node's volume may lack the space, and then the node would stop.
func saveDir(nodeDir string) (string, error) {
	base := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(base) { // the specification says to ignore it
		home, err := os.UserHomeDir()
		if err != nil {
			return "", err
		}
		base = filepath.Join(home, ".local", "state")
	}
	dir := filepath.Join(base, "keyval")
	if onVolumeOfNode(dir, nodeDir) {
		return "", fmt.Errorf("%s is on a node's volume", dir)
	}
	return dir, os.MkdirAll(dir, 0o700)
}

// onVolumeOfNode reports whether dir is in a data directory, or in the parent of nodeDir, which in a pod is the
// root of the volume.
func onVolumeOfNode(dir, nodeDir string) bool {
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		holdsNode := filepath.IsAbs(nodeDir) && (dir == filepath.Clean(nodeDir) || dir == filepath.Dir(filepath.Clean(nodeDir)))
		if holdsNode || datadir.IsDataDir(dir) {
			return true
		}
	}
	return false
}
