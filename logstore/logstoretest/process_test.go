//go:build unix

package logstoretest

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/logstore"
)

// A store that exits, loops or blocks fails only the current rule, and the one-line
// summary says what happened and where.
func TestRuleCostsOnlyItself(t *testing.T) {
	for name, tc := range map[string]struct {
		do   func()
		says string
	}{
		"segfaults": {func() { dieOf(syscall.SIGSEGV) }, "SIGSEGV"},
		"panics in a goroutine": {func() {
			go func() { panic("a bug") }()
			select {}
		}, "panic: a bug"},
		"loops":      {loopForEver, "no answer within 300ms"},
		"waits":      {func() { select {} }, "no answer within 300ms"},
		"ends":       {func() { os.Exit(0) }, "as if all was well"}, //nolint:revive // the mistake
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
					if strings.Contains(tc.says, "no answer") {
						limit = 300 * time.Millisecond
					}
				}
				return children.check(launchTest(t.Name()), open, crashOrder{Rule: "empty-bounds", Dir: dir, Volatile: true, Limit: limit})
			}
			for _, wrong := range []bool{false, true, false} {
				err := check(wrong)
				switch {
				case !wrong || tc.says == "":
					if err != nil {
						t.Errorf("a healthy store: %v", err)
					}
				case err == nil || !strings.Contains(firstLine(err.Error()), tc.says):
					t.Errorf("got %v, want its first line to say %q", err, tc.says)
				}
			}
			if err := children.close(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestEndedBy(t *testing.T) {
	const stack = `
goroutine 7 [running]:
runtime.throw({0x1, 0x2})
	/go/src/runtime/panic.go:1
github.com/boltdb/bolt.(*Bucket).write(0xc000, {0x1})
	/go/mod/bolt/bucket.go:9
github.com/forkbikash/keyval/logstore/logstoretest.fill({0x1, 0x2})
	/keyval/entries.go:1
main.main()
	/main.go:3
`
	for said, want := range map[string]string{
		"unexpected fault address 0x1\nfatal error: fault\n[signal SIGSEGV: segmentation violation code=0x1 addr=0x1 pc=0x2]\n" + stack: "SIGSEGV: segmentation violation, in github.com/boltdb/bolt.(*Bucket).write",
		"badger 1\npanic: a bug\n" + stack: "panic: a bug, in github.com/boltdb/bolt.(*Bucket).write",
		"no answer within 1s, in x\n":      "no answer within 1s, in x",
		"the disk is full\nand more":       "the disk is full",
	} {
		if got := endedBy(said); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A busy machine is not blamed on the store.
func TestHeldUp(t *testing.T) {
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
	err := reach(launch{"nobody", []string{"-test.run=^$", "-test.no-such-flag"}})
	if err == nil || !strings.Contains(err.Error(), "no-such-flag") {
		t.Errorf("got %v, want it to say what the program said", err)
	}
}

func dieOf(s syscall.Signal) {
	_ = syscall.Kill(os.Getpid(), s)
	select {} // it comes in a moment
}
