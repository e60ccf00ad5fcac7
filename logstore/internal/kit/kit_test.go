package kit

import (
	"fmt"
	"strings"
	"testing"
)

// A child must run only the test that started it.
func TestLaunchTest(t *testing.T) {
	for name, want := range map[string]string{
		"TestCrash":             "-test.run=^TestCrash$",
		"TestA/sub.test/again_": `-test.run=^TestA$/^sub\.test$/^again_$`,
	} {
		if got := LaunchTest(name).Args[0]; got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestExitReason(t *testing.T) {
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
	for output, want := range map[string]string{
		"unexpected fault address 0x1\nfatal error: fault\n[signal SIGSEGV: segmentation violation code=0x1 addr=0x1 pc=0x2]\n" + stack: "SIGSEGV: segmentation violation, in github.com/boltdb/bolt.(*Bucket).write",
		"badger 1\npanic: a bug\n" + stack:        "panic: a bug, in github.com/boltdb/bolt.(*Bucket).write",
		"badger 1\nno response within 1s, in x\n": "no response within 1s, in x",
		"the disk is full\nand more":              "the disk is full",
		"\n":                                      "no output",
	} {
		if got := ExitReason(output); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// In a goroutine profile, the function that the kit waits for wins over background work.
func TestInFunction(t *testing.T) {
	profile := func(functions ...string) string {
		return "1 @ 0x1\n#\t0x1\t" + strings.Join(functions, "+0x21\tfile.go:1\n#\t0x1\t") + "+0x21\tfile.go:1\n\n"
	}
	const check = "github.com/forkbikash/keyval/rafttransport/transporttest.check"
	for stacks, want := range map[string]string{
		profile("example.com/t.accept") + profile("net/http.Get", "golang.org/x/sys/unix.Read", "example.com/t.send", check): ", in example.com/t.send",
		profile("sync.(*Mutex).Lock", "main.send", check):                                                                    ", in main.send",
		profile("time.Sleep", check, "main.main"):                                                                            "",
	} {
		if got := InFunction(stacks); got != want {
			t.Errorf("got %q, want %q for\n%s", got, want, stacks)
		}
	}
}

func TestChoose(t *testing.T) {
	for _, tc := range []struct{ names, only, want string }{
		{"a b c", "", "[1 2 3] <nil>"},
		{"a b c", "c,a", "[3 1] <nil>"},
		{"a b c", "a,x", `[] -stores: unknown store "x": want one of a, b, c`},
		{"a b a", "b", `[] each store needs a unique name: "a" is a duplicate`},
	} {
		if got := fmt.Sprint(Choose("store", []int{1, 2, 3}, strings.Fields(tc.names), tc.only)); got != tc.want {
			t.Errorf("%q of %s: got %s, want %s", tc.only, tc.names, got, tc.want)
		}
	}
}
