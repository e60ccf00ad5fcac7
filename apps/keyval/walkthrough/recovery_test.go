//go:build linux && long

package walkthrough

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// One cluster is built as in the production page, and goes through each runbook. The test plays the
// disasters, and a program that must keep its data and its access.
func TestProductionAndRecovery(t *testing.T) {
	t.Parallel()
	node1, node2, node3, program := threeMachines[0], threeMachines[1], threeMachines[2], "192.168.0.9"
	s := newSession(t)
	const (
		archiver    = "192.168.0.4"
		logIn       = "keyval login -token-file ~/frontend.token https://192.168.0.1:11000"
		countVoters = "keyval members | grep -cE '^node. +(leader|voter) '"
	)
	s.do("", "go install ./apps/keyval")
	s.follow(production, read(t, production))
	s.follow(backups, section(t, backups, nightly))
	s.do(node1, "keyval settings quota_bytes", "...1073741824...")
	s.do(node1, "scp ~/frontend.token "+program+":")
	s.do(program, logIn)
	s.do(node1, "cat /var/lib/keyval-backup/keyval-*.backup > ~/last-night.backup")
	s.do(node1, "scp ~/last-night.backup "+program+":")

	s.destroy(node3, "/var/lib/keyval")
	s.follow(recovery, section(t, recovery, "## One node is dead"))
	s.do(node1, countVoters, "3")
	s.follow(recovery, section(t, recovery, "## One node is damaged"))
	s.do(node1, countVoters, "3")
	s.do(program, "keyval put shop/currency CHF")
	s.do(node1, "keyval get -endpoints 192.168.0.1:11000 shop/currency", "CHF") // so the survivor has it
	s.do(archiver, "systemctl stop keyval-archive")                             // it stores the last write, and no second cluster

	s.destroy(node2, "/var/lib/keyval")
	s.destroy(node3, "/var/lib/keyval")
	// A survivor that restarts never catches up, and must still say what is wrong.
	s.do(node1, "systemctl restart keyval")
	s.do(node1, "keyval whoami -timeout 60s", "...root...") // retries until the node stops waiting for an election
	s.do(node1, "keyval doctor || true", "...no leader: 1 of 3 voters is up...")
	s.follow(recovery, section(t, recovery, "## Two nodes are dead"))
	s.do(node1, countVoters, "3")
	s.do(program, "keyval get shop/currency", "CHF")

	for _, machine := range threeMachines {
		s.destroy(machine, s.homeOf(machine))
	}
	s.follow(production, section(t, production, "## Start the cluster"))
	s.do(program, "scp ~/last-night.backup "+node1+":")
	fromFile, _, _ := strings.Cut(section(t, recovery, "### From a backup file"), "\n### ")
	s.follow(recovery, strings.Replace(section(t, recovery, "## All nodes are lost"), fromFile, "", 1))
	s.do(node1, "scp ~/frontend.token "+program+":")
	s.do(program, logIn)
	s.do(program, "keyval get shop/currency", "CHF")
	s.follow(recovery, fromFile)
	s.follow(recovery, section(t, recovery, "### With a new CA"))
	s.do(node1, "keyval get shop/currency", "EUR")
}

// destroy kills a machine's node, and deletes a directory there. Deleting only the data leaves what a
// replacement with the same configuration would have.
func (s *session) destroy(machine, dir string) {
	s.crash(machine)
	name, err := filepath.Rel(s.home, s.localPaths(machine, dir))
	if err != nil || !filepath.IsLocal(name) {
		s.t.Fatalf("%s is outside the session: %v", dir, err)
	}
	if err := os.RemoveAll(filepath.Join(s.home, name)); err != nil {
		s.t.Fatal(err)
	}
}
