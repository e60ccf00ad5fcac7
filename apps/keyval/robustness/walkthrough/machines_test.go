//go:build linux && long

package walkthrough

import (
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

var packages = flag.String("packages", "", "the directory that make package wrote, for the tests with systemd")

func address(n int) string { return "192.168.0." + strconv.Itoa(n) }

// boot returns a session on Debian machines with systemd, at 192.168.0.1 and up.
func boot(t *testing.T, count int) *session {
	t.Helper()
	if *packages == "" {
		t.Skip("it boots machines with systemd: run make systemd-check")
	}
	t.Parallel()
	s := &session{t: t, root: root(t), home: t.TempDir(), leases: leases{}, exported: map[string]string{}, machines: map[string]string{}}
	s.env = []string{"HOME=/root", "PATH=/usr/sbin:/usr/bin"}
	var stderr strings.Builder
	cmd := exec.Command("bash", "tools/scripts/machines.sh", "bin/debian", s.home, strconv.Itoa(count))
	cmd.Dir, cmd.Stderr = s.root, &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // it must outlive Ctrl-C to clean up
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		s.end()
		if t.Failed() {
			s.logJournals()
		}
		_ = stdin.Close() // switches the machines off
		if err := cmd.Wait(); err != nil {
			t.Errorf("machines.sh: %v\n%s", err, &stderr)
		}
	})
	for n := 1; n <= count; n++ {
		var pid string
		if _, err := fmt.Fscanln(stdout, &pid); err != nil {
			t.Fatalf("machine %d: %v", n, err)
		}
		s.machines[address(n)] = pid
	}
	s.share(*packages, "new")
	return s
}

// bootInstalled is like boot, and installs the package on each machine.
func bootInstalled(t *testing.T, count int) *session {
	t.Helper()
	s := boot(t, count)
	for machine := range s.machines {
		s.do(machine, "dpkg -i /share/new/*.deb")
	}
	return s
}

// share copies the packages in dir to /share/NAME, which all machines see.
func (s *session) share(dir, name string) {
	s.t.Helper()
	run(s.t, "sh", "-c", `mkdir "$1" && cp "$0"/*amd64.deb "$0"/*x86_64.rpm "$1"`, dir, filepath.Join(s.home, "share", name))
}

func (s *session) logJournals() {
	for machine, pid := range s.machines {
		out, err := exec.Command("nsenter", "-a", "-t", pid, "journalctl", "-n", "40", "-u", "keyval*").CombinedOutput()
		s.t.Logf("the journal of %s (error: %v):\n%s", machine, err, out)
	}
}

// do runs a command that no page shows.
func (s *session) do(machine, text string, want ...string) {
	s.t.Helper()
	if err := s.run(command{text: text, machine: machine, want: want}); err != nil {
		s.t.Fatalf("%s: %v", text, err)
	}
}

// await repeats a command until it succeeds.
func (s *session) await(machine, text string) {
	s.t.Helper()
	harness.Await(s.t, text, func() error { return s.run(command{text: text, machine: machine}) })
}

// crash kills a machine's node, and keeps systemd from restarting it.
func (s *session) crash(machine string) {
	s.t.Helper()
	s.do(machine, "systemctl kill --kill-who=main -s KILL keyval && systemctl stop keyval")
}
