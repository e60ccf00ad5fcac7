package harness

import (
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

// StartCluster starts voters of [Program] with keyval's flags. They are killed when the test ends.
func StartCluster(t testing.TB, nodes int, flags ...string) *fleet.Cluster {
	t.Helper()
	c, err := fleet.StartCluster(t.Context(), fleet.Options{
		Program: Program(t), Nodes: nodes, Dir: Dir(t), Flags: Override(slices.Concat(Timeouts(ElectionTimeout), flags)),
	})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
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
