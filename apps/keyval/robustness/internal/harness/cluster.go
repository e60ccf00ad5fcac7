package harness

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// ElectionTimeout is the default in tests. It is long enough that a busy machine causes no election,
// and early elections replace a killed leader as quickly. A test that freezes a leader, or restarts all
// nodes, asks for a shorter one.
const ElectionTimeout = 4 * time.Second

// Timeouts returns keyval's flags for an election timeout.
func Timeouts(d time.Duration) []string {
	return []string{"-heartbeat-timeout=" + d.String(), "-election-timeout=" + d.String()}
}

// NewNode returns a node with addresses from [Addr], and with its directory and its log in dir.
func NewNode(t testing.TB, dir, id string) *fleet.Node {
	t.Helper()
	return &fleet.Node{ID: id, Dir: filepath.Join(dir, id), HTTP: Addr(t), Raft: Addr(t)}
}

// NewCluster returns the nodes node0 and following, without commands. They are killed when the test ends.
func NewCluster(t testing.TB, nodes int) *fleet.Cluster {
	t.Helper()
	c, dir := new(fleet.Cluster), Dir(t)
	for i := range nodes {
		c.Nodes = append(c.Nodes, NewNode(t, dir, fmt.Sprint("node", i)))
	}
	t.Cleanup(c.KillAll)
	return c
}

// StartCluster starts voters of [Program] with keyval's flags. They are killed when the test ends.
func StartCluster(t testing.TB, nodes int, flags ...string) *fleet.Cluster {
	t.Helper()
	c := NewCluster(t, nodes)
	c.Configure([]string{Program(t)}, Override(slices.Concat(Timeouts(ElectionTimeout), flags))...)
	must(t, c.Start(t.Context()))
	return c
}

// Override returns flags without those that a later one repeats, which keyval would refuse.
func Override(flags []string) (kept []string) {
	name := func(word string) string {
		name, _, _ := strings.Cut(word, "=")
		return name
	}
	dropped := false // a flag's value goes with it
	for i, word := range flags {
		if strings.HasPrefix(word, "-") {
			dropped = slices.ContainsFunc(flags[i+1:], func(later string) bool { return name(later) == name(word) })
		}
		if !dropped {
			kept = append(kept, word)
		}
		dropped = dropped && word == name(word) && strings.HasPrefix(word, "-")
	}
	return kept
}
