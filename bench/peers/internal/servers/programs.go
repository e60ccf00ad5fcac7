package servers

import (
	"path/filepath"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// Patience is far more than a busy machine needs.
const Patience = 5 * time.Minute

// Programs is a group of programs that keep their files in one directory.
type Programs struct {
	fleet.Cluster
	Dir string
}

// Path returns the path of a file in the group's directory.
func (ps *Programs) Path(name string) string { return filepath.Join(ps.Dir, name) }

// Add starts another program.
func (ps *Programs) Add(name, program string, args ...string) error {
	n := &fleet.Node{ID: name, Dir: ps.Path(name), Command: append([]string{program}, args...)}
	ps.Nodes = append(ps.Nodes, n)
	return n.Start()
}
