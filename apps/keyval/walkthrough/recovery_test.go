//go:build linux && long

package walkthrough

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// One cluster is built as in the production page, and goes through each runbook. The test plays the
// disasters, and a program that must keep its data and its access.
func TestProductionAndRecovery(t *testing.T) {
	t.Parallel()
	const production, recovery = "docs/production.md", "docs/recovery.md"
	node1, node2, node3, program := threeMachines[0], threeMachines[1], threeMachines[2], "192.168.0.9"
	s := newSession(t)
	do := func(machine, text string, want ...string) {
		t.Helper()
		if err := s.run(command{text: text, machine: machine, want: want}); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
	const (
		logIn       = "keyval login -token-file ~/app.token https://192.168.0.1:11000"
		countVoters = "keyval members | grep -cE '^node. +(leader|voter) '"
	)
	do("", "go install ./apps/keyval")
	s.follow(production, read(t, production))
	do(node1, "keyval settings quota_bytes", "...1073741824...")
	do(node1, "scp ~/app.token "+program+":")
	do(program, logIn)
	do(node1, "cat /var/lib/keyval-backup/keyval-*.backup > ~/last-night.backup")
	do(node1, "scp ~/last-night.backup "+program+":")

	s.destroy(node3, "/var/lib/keyval")
	s.follow(recovery, section(t, recovery, "## One node is dead"))
	do(node1, countVoters, "3")
	s.follow(recovery, section(t, recovery, "## One node is damaged"))
	do(node1, countVoters, "3")
	do(program, "keyval put app/color green")
	do(node1, "keyval get -endpoints 192.168.0.1:11000 app/color", "green") // so the survivor has it

	s.destroy(node2, "/var/lib/keyval")
	s.destroy(node3, "/var/lib/keyval")
	// A survivor that restarts never catches up, and must still say what is wrong.
	do(node1, "systemctl restart keyval")
	do(node1, "keyval whoami -timeout 60s", "...root...") // retries until the node stops waiting for an election
	do(node1, "keyval doctor || true", "...no leader: 1 of 3 voters is up...")
	s.follow(recovery, section(t, recovery, "## Two nodes are dead"))
	do(node1, countVoters, "3")
	do(program, "keyval get app/color", "green")

	for _, machine := range threeMachines {
		s.destroy(machine, s.homeOf(machine))
	}
	s.follow(production, section(t, production, "## Start the cluster"))
	do(program, "scp ~/last-night.backup "+node1+":")
	s.follow(recovery, section(t, recovery, "## All nodes are lost"))
	do(node1, "scp ~/app.token "+program+":")
	do(program, logIn)
	do(program, "keyval get app/color", "blue")
}

// destroy kills a machine's node, and deletes a directory there. Deleting only the data leaves what a
// replacement with the same configuration would have.
func (s *session) destroy(machine, dir string) {
	n := s.serviceOn(machine)
	if n == nil {
		s.t.Fatalf("no node runs on %s", machine)
	}
	n.signal(syscall.SIGKILL)
	if err := s.ended(n, &exec.ExitError{}); err != nil {
		s.t.Fatal(err)
	}
	name, err := filepath.Rel(s.home, s.localPaths(machine, dir))
	if err != nil || !filepath.IsLocal(name) {
		s.t.Fatalf("%s is outside the session: %v", dir, err)
	}
	if err := os.RemoveAll(filepath.Join(s.home, name)); err != nil {
		s.t.Fatal(err)
	}
}
