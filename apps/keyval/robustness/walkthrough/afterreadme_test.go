//go:build linux && long

package walkthrough

import (
	"fmt"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

var (
	// firstNode matches the command that starts a node on the default ports, in a block or in a sentence.
	firstNode = regexp.MustCompile(`keyval (-log-store=\w+ )?-id \w+ ~/[\w/-]+`)
	// tourDir matches the directories of the README's cluster.
	tourDir = regexp.MustCompile(`~/node[0-2][^.\w]`)
)

// The test of each guide assumes a new node. A reader must get one too, although the README and the
// other guides have left their data behind.
func TestGuidesWorkAfterREADME(t *testing.T) {
	t.Parallel()
	const readme = "README.md"
	s := newSession(t)
	s.follow(readme, read(t, readme))
	s.do("", interruptAll)

	for _, name := range manual(t) {
		if path.Dir(name) != "docs" {
			continue
		}
		text := read(t, name)
		if tourDir.MatchString(text) {
			t.Errorf("%s uses a directory of the README's cluster", name)
		}
		if start := firstNode.FindString(text); start != "" {
			t.Logf("%s: %s", name, start)
			s.do("", start)
			s.do("", "keyval put greeting hello", "revision 1")
			s.do("", interrupt)
		} else if strings.Contains(text, "on a new node") {
			t.Errorf("%s does not say how to start its node", name)
		}
	}

	s.do("", "cat ~/node1/peers.json | grep listen_", "...localhost:11001...localhost:12001...") // for the warning about forgotten flags

	// The README's cluster resumes with two nodes. The first one says so.
	s.do("", node0)
	alone := s.nodes[len(s.nodes)-1]
	s.awaitOutput(alone, "waiting for node1 or node2")
	s.await("", "keyval put -timeout 2s user4 bane 2>&1 | grep 'keyval doctor names'")
	s.do("", "keyval -id node2 -haddr localhost:11002 -raddr localhost:12002 -join :11000 ~/node2")
	s.awaitOutput(alone, "node0 has a leader now")
	s.do("", "keyval get -timeout 60s user1", "batman")
}

func (s *session) awaitOutput(p *process, text string) {
	s.t.Helper()
	harness.Await(s.t, p.text, func() error {
		if !strings.Contains(p.output(), text) {
			return fmt.Errorf("it has not printed %q", text)
		}
		return nil
	})
}
