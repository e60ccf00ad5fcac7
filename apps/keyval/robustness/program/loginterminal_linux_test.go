//go:build long

package program_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// hides waits until the terminal's echo is turned off, or on again.
func (t *terminal) hides(hidden bool) {
	t.t.Helper()
	await(t.t, "the terminal to change its echo", func() error {
		settings, err := unix.IoctlGetTermios(int(t.keys.Fd()), unix.TCGETS)
		if err == nil && (settings.Lflag&unix.ECHO == 0) != hidden {
			err = errors.New("it has not yet")
		}
		return err
	})
}

// A login at a terminal shows the cluster's identity, and does not echo the password.
func TestLoginAtATerminal(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 1)
	n := o.nodes[0]
	password := filepath.Join(o.dir, "password")
	if err := os.WriteFile(password, []byte("geheim"), 0o600); err != nil {
		t.Fatal(err)
	}
	o.logIn(n)
	o.does(0, "", "user", "add", "-password-file", password, "ann")
	o.does(0, "", "logout")

	term := openTerminal(t, o.cluster)
	term.types("$KEYVAL login " + n.HTTP + "\n")
	term.shows(o.root.Authority)
	term.shows("(yes/no): ")
	term.types("yes\n")
	term.shows("user: ")
	term.types("ann\n")
	term.shows("password: ")
	term.hides(true)
	term.types("geheim\n")
	term.shows("as ann")
	term.hides(false)

	term.types("$KEYVAL login -user=ann " + n.HTTP + "\n")
	term.shows("password: ")
	term.hides(true)
	term.types("\x03")
	term.shows("interrupted")
	term.hides(false)
	if screen := term.screen.String(); strings.Contains(screen, "geheim") {
		t.Errorf("the terminal shows the password: %s", screen)
	}
}
