//go:build unix

package logstoretest

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/internal/kit"
)

// A store that exits, loops or blocks fails only the current rule, and the one-line
// summary says what happened and where.
func TestCrashFailsOnlyCurrentRule(t *testing.T) {
	for name, tc := range map[string]struct {
		do   func()
		says string
	}{
		"segfaults": {func() { dieOf(syscall.SIGSEGV) }, "SIGSEGV"},
		"panics in a goroutine": {func() {
			go func() { panic("a bug") }()
			select {}
		}, "panic: a bug"},
		"loops":      {loopForEver, "no response within 300ms"},
		"waits":      {func() { select {} }, "no response within 300ms"},
		"ends":       {func() { os.Exit(0) }, "unexpectedly with code 0"}, //nolint:revive // the deliberate bug
		"is killed":  {func() { dieOf(syscall.SIGKILL) }, "killed"},
		"is healthy": {func() {}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			open := func(dir string, o logstore.Options) (logstore.Store, error) {
				if _, err := os.Stat(dir + "/wrong"); err == nil {
					tc.do()
				}
				return newShelf().open(dir, o)
			}
			if os.Getenv(crashChildEnv) == t.Name() {
				crashChild(open)
			}
			children := &childPool{}
			check := func(wrong bool) error {
				dir, limit := t.TempDir(), patience
				if wrong {
					if err := os.WriteFile(dir+"/wrong", nil, 0o600); err != nil {
						t.Fatal(err)
					}
					if strings.HasPrefix(tc.says, kit.HangPrefix) {
						limit = 300 * time.Millisecond
					}
				}
				return children.check(kit.LaunchTest(t.Name()), open, crashOrder{Rule: "empty-bounds", Dir: dir, Volatile: true, Limit: limit})
			}
			for _, wrong := range []bool{false, true, false} {
				err := check(wrong)
				switch {
				case !wrong || tc.says == "":
					if err != nil {
						t.Errorf("a healthy store: %v", err)
					}
				case err == nil || !strings.Contains(kit.FirstLine(err.Error()), tc.says):
					t.Errorf("got %v, want its first line to say %q", err, tc.says)
				}
			}
			if err := children.close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// A busy machine is not blamed on the store.
func TestBusyMachineIsNotBlamedOnStore(t *testing.T) {
	for did, want := range map[effort]bool{
		{}:                      false,
		{worked: time.Second}:   false,
		{time.Second, 8}:        true,
		{5 * time.Second, 0}:    true,
		{29 * time.Second, 800}: false,
	} {
		if got := did.heldUp(30 * time.Second); got != want {
			t.Errorf("%+v within 30s: got %v, want %v", did, got, want)
		}
	}
}

func loopForEver() {
	for n := 0; ; n++ {
		if n < 0 {
			return
		}
	}
}

// A program that does not reach the kit when re-executed is not blamed on the store.
func TestScorecardThatIsNotReached(t *testing.T) {
	err := reach(kit.Launch{ID: "unreached", Args: []string{"-test.run=^$", "-test.no-such-flag"}})
	if err == nil || !strings.Contains(err.Error(), "no-such-flag") {
		t.Errorf("got %v, want it to say what the program said", err)
	}
}

func dieOf(s syscall.Signal) {
	_ = syscall.Kill(os.Getpid(), s)
	select {} // the signal arrives shortly
}
