package childprocess

import (
	"os"
	"syscall"
	"testing"
)

// A command with its own process group is continued twice when the user brings it to the foreground,
// and may stop each time until it has the terminal.
func TestRemedy(t *testing.T) {
	t.Parallel()
	const command, front, shell = 10, 20, 30
	j := &job{tree: &tree{root: &os.Process{Pid: command}}, front: front, group: front}
	for _, test := range []struct {
		name       string
		by         syscall.Signal
		holder     int
		underShell bool
		want       remedy
	}{
		{"wants the front's terminal", syscall.SIGTTIN, front, true, giveTerminal},
		{"wanted what it has since then", syscall.SIGTTIN, command, true, continueGroup},
		{"wanted to write where it can since then", syscall.SIGTTOU, command, true, continueGroup},
		{"wants the terminal in the background", syscall.SIGTTIN, shell, true, notifyShell},
		{"wants the terminal, and nobody would continue it", syscall.SIGTTIN, shell, false, giveTerminal},
		{"Ctrl-Z", syscall.SIGTSTP, command, true, notifyShell},
		{"Ctrl-Z, and nobody would continue it", syscall.SIGTSTP, command, false, continueGroup},
		{"stopped with the front", syscall.SIGTSTP, front, true, doNothing},
		{"kill -STOP", syscall.SIGSTOP, command, true, doNothing},
		{"no terminal", syscall.SIGTTIN, 0, true, doNothing},
	} {
		if got := j.remedy(test.by, test.holder, test.underShell); got != test.want {
			t.Errorf("%s: got remedy %d, want %d", test.name, got, test.want)
		}
	}
}
