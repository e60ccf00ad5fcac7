//go:build linux && long

package walkthrough

import (
	"strings"
	"testing"
)

const (
	production = "docs/production.md"
	operations = "docs/operations.md"
	recovery   = "docs/recovery.md"
	backups    = "docs/backups.md"

	// nightly is the part of the backups page that needs the production page's cluster.
	nightly = "## Back up every night"
)

// The test plays the failures whose output the page shows.
func TestOperations(t *testing.T) {
	first, last := threeMachines[0], threeMachines[2]
	s := bootInstalled(t, 3)
	restart := func(machine string) {
		s.do(machine, "systemctl start keyval")
		s.do(machine, "keyval ready -wait 60s -haddr $IP:11000")
	}
	s.follow(production, section(t, production, "## Start the cluster"))
	s.follow(operations, section(t, operations, "## Check the cluster"))
	s.follow(operations, section(t, operations, "## Monitor the cluster"))

	s.crash(last)
	s.follow(operations, section(t, operations, "## Find the problem"))
	restart(last)
	s.follow(operations, section(t, operations, "## Check a machine"))
	s.follow(operations, section(t, operations, "## Report a bug"))

	s.do(first, "keyval members lead -timeout 60s node1")
	s.crash(first)
	s.do(first, "keyval get -timeout 60s shop/currency || true") // waits for an election
	restart(first)
	s.do(first, "keyval put -timeout 60s shop/currency EUR")
	s.follow(operations, section(t, operations, "## See what happened"))
	// Which members notice a crash, and which serve the writes, differs from run to run.
	s.do(first, "keyval events -since 15m", "...Outage at ...There was no leader for ...node1 crashed or was killed...",
		"TIME  SEVERITY  EVENT", "...", "NODE  WRITES  REJECTED  FAILED  WORST P50  WORST P99  MAX DISK  MAX MEMORY...")
	s.follow(operations, section(t, operations, "## Upgrades and restarts"))
}

func TestBackups(t *testing.T) {
	t.Parallel()
	s := newSession(t)
	s.do("", install)
	s.do("", node0)
	before, after, _ := strings.Cut(read(t, backups), section(t, backups, nightly))
	s.follow(backups, before)
	s.follow(backups, after)
}
