//go:build linux && long

package walkthrough

import (
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

func TestProduction(t *testing.T) {
	harness.SkipInCI(t)
	bootInstalled(t, 4).buildProduction()
}

// buildProduction follows the production page, and sets up the nightly backup.
func (s *session) buildProduction() {
	before, after, _ := strings.Cut(read(s.t, production), "Once `journalctl -u keyval-archive` shows `stored a base`")
	s.follow(production, before)
	s.await(address(4), "journalctl -u keyval-archive | grep 'stored a base'")
	// A reader is slower than the archiver's report to all members.
	s.await(address(1), `test $(keyval status -all -o json | grep -o '"to":' | wc -l) -ge 3`)
	s.follow(production, after)
	s.follow(backups, section(s.t, backups, nightly))
	s.follow(operations, section(s.t, operations, "## Monitor the cluster"))
}

// One cluster is built as in the production page, and goes through each runbook. The test plays the
// disasters, and a program that must keep its data and its access. The archive and the backups are encrypted.
func TestRecovery(t *testing.T) {
	node1, node2, node3, program := threeMachines[0], threeMachines[1], threeMachines[2], address(5)
	s := bootInstalled(t, 5)
	const (
		archiver    = "192.168.0.4"
		export      = "export KEYVAL_ENDPOINTS=https://192.168.0.1:11000,https://192.168.0.2:11000,https://192.168.0.3:11000"
		logIn       = "keyval login -token-file ~/frontend.token https://192.168.0.1:11000"
		countVoters = "keyval members | grep -cE '^node. +(leader|voter) '"
	)
	s.buildProduction()
	s.do(node1, "rm /var/lib/keyval-backup/keyval-*.backup")
	s.do(node1, "printf 'purple monkey dishwasher' > /etc/keyval-backup.passphrase")
	s.do(node1, "printf KEYVAL_PASSPHRASE_FILE=/etc/keyval-backup.passphrase >> /etc/keyval-backup.env")
	s.do(node1, "systemctl start keyval-backup")
	s.do(node1, "scp /etc/keyval-backup.passphrase "+program+":backup.passphrase")
	s.do(node1, "scp /var/lib/keyval/security/root.token "+archiver+":")
	s.do(node1, "keyval settings quota_bytes", "...1073741824...")
	s.do(node1, "scp ~/frontend.token "+program+":")
	s.do(program, export)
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

	// The survivor misses a write and a revocation, which the archive gets.
	s.do(node1, "scp /var/lib/keyval/security/root.token "+node2+":")
	s.do(node1, "systemctl stop keyval")
	s.do(node2, export)
	s.do(node2, "keyval login -token-file ~/root.token https://192.168.0.2:11000")
	s.do(node2, "keyval user delete -timeout 60s prometheus")
	s.do(node2, "keyval put shop/shipping 4.90")
	s.await(archiver, "keyval archive list /var/lib/keyval-archive | grep 'to r3$'")
	s.setLost(archiver)
	s.destroy(node2, "/var/lib/keyval")
	s.destroy(node3, "/var/lib/keyval")
	// A survivor that restarts never catches up, and must still say what is wrong.
	s.do(node1, "systemctl start keyval")
	s.do(node1, "keyval whoami -timeout 60s", "...root...") // retries until the node stops waiting for an election
	s.do(node1, "keyval doctor || true", "...no leader: 1 of 3 voters is up...")
	recovering, restoring, _ := strings.Cut(section(t, recovery, "## Two nodes are dead"), "### Restore what")
	s.follow(recovery, recovering)
	s.await(node1, "keyval doctor | grep 'this cluster lacks'") // as the page says
	s.follow(recovery, restoring)
	s.do(node1, "keyval doctor | grep -c lacks || true", "0")
	s.do(node1, "keyval user list | grep -c prometheus || true", "0")
	s.do(program, "keyval get shop/shipping", "4.90")
	s.do(node1, countVoters, "3")
	s.do(program, "keyval get shop/currency", "CHF")

	s.await(archiver, "keyval archive list /var/lib/keyval-archive | grep -v $LOST | grep ' to r'")
	s.do(archiver, "systemctl stop keyval-archive") // it stores the last entries now
	s.setLost(archiver)
	s.do(node1, "mv /var/lib/keyval ~/unmounted")
	s.await(node1, "keyval doctor | grep vanished")
	s.follow(recovery, section(t, recovery, "## A directory that vanishes"))
	for _, machine := range threeMachines {
		s.destroy(machine, "/var/lib/keyval* /etc/keyval* /root/* /root/.config")
	}
	s.follow(production, section(t, production, "## Start the cluster"))
	s.do(program, "scp ~/last-night.backup ~/backup.passphrase "+node1+":")
	fromFile, _, _ := strings.Cut(section(t, recovery, "### From a backup file"), "\n### ")
	s.follow(recovery, strings.Replace(section(t, recovery, "## All nodes are lost"), fromFile, "", 1))
	s.do(node1, "scp ~/frontend.token "+program+":")
	s.do(program, logIn)
	s.do(program, "keyval get shop/currency", "CHF")
	s.follow(recovery, fromFile)
	s.follow(recovery, section(t, recovery, "### With a new CA"))
	s.do(node1, "keyval get shop/currency", "EUR")

	// After a rotation, a replacement needs a join token in place of the secret.
	s.await(node1, "keyval cert rotate -endpoints 192.168.0.1:11000 /var/lib/keyval")
	s.do(node1, "printf 'correct horse battery staple' > ~/password")
	s.do(node1, "keyval login -user root -password-file ~/password -ca /var/lib/keyval/security/ca.crt https://192.168.0.1:11000")
	s.do(node1, "keyval token join > ~/join.token")
	s.do(node1, "scp ~/join.token "+node3+":")
	s.destroy(node3, "/var/lib/keyval")
	s.do(node3, "echo KEYVAL_JOIN_TOKEN=$(cat ~/join.token) >> /etc/keyval.env")
	s.follow(recovery, section(t, recovery, "## One node is dead"))
	s.do(node1, countVoters, "3")
}

// setLost sets the page's variable LOST to the newest cluster in the archive.
func (s *session) setLost(archiver string) {
	line, err := s.shell(s.t.Context(), command{text: "keyval archive list /var/lib/keyval-archive | tail -n 1", machine: archiver}).Output()
	if err != nil {
		s.t.Fatal(err)
	}
	id, _, _ := strings.Cut(string(line), " ")
	s.env = append(s.env, "LOST="+id)
}

// destroy kills a machine's node, and deletes files there. Deleting only the data leaves what a
// replacement with the same configuration would have.
func (s *session) destroy(machine, files string) {
	s.t.Helper()
	s.crash(machine)
	s.do(machine, "rm -rf "+files)
}
