package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

// With this variable, the test binary is a child that prints its value and exits.
const childEnv = "HARNESS_TEST_CHILD"

func TestMain(m *testing.M) {
	if text := os.Getenv(childEnv); text != "" {
		fmt.Fprintln(os.Stderr, text)
		os.Exit(3)
	}
	os.Exit(Main(m))
}

// A recorder is a test whose outcome another test inspects.
type recorder struct {
	testing.TB
	log             strings.Builder
	failed, skipped bool
	cleanups        []func()
}

func (r *recorder) Cleanup(f func())               { r.cleanups = append(r.cleanups, f) }
func (r *recorder) Failed() bool                   { return r.failed }
func (r *recorder) Logf(format string, a ...any)   { fmt.Fprintf(&r.log, format+"\n", a...) }
func (r *recorder) Errorf(format string, a ...any) { r.failed = true; r.Logf(format, a...) }
func (r *recorder) Fatalf(format string, a ...any) { r.Errorf(format, a...); runtime.Goexit() }
func (r *recorder) Fatal(a ...any)                 { r.Fatalf("%s", fmt.Sprint(a...)) }
func (r *recorder) Skipf(string, ...any)           { r.skipped = true; runtime.Goexit() }

func record(t *testing.T, test func(testing.TB)) *recorder {
	r, done := &recorder{TB: t}, make(chan struct{})
	go func() {
		defer close(done)
		test(r)
	}()
	<-done
	for _, f := range slices.Backward(r.cleanups) {
		f()
	}
	return r
}

func TestNeedFailsOnlyIfSkipsAreForbidden(t *testing.T) {
	t.Setenv("CI", "true") // as on GitHub, whose machines lack programs and privileges
	for value, fails := range map[string]bool{"1": true, "": false} {
		t.Setenv("KEYVAL_TEST_NO_SKIP", value)
		if r := record(t, func(t testing.TB) { NeedTool(t, "no/such/program") }); r.failed != fails || r.skipped == fails {
			t.Errorf("KEYVAL_TEST_NO_SKIP=%s: got failed %t and skipped %t", value, r.failed, r.skipped)
		}
		if r := record(t, func(t testing.TB) { NeedProgram(t, os.Args[0]) }); r.failed || r.skipped {
			t.Errorf("KEYVAL_TEST_NO_SKIP=%s: a program that exists is reported as missing", value)
		}
	}
}

func TestExitEndsWaitAndKeepsLog(t *testing.T) {
	t.Setenv(childEnv, "last words")
	var dir string
	r := record(t, func(t testing.TB) {
		dir = Dir(t)
		Start(t, filepath.Join(dir, "node.log"), os.Args[0])
		Await(t, "nothing", func() error { return errors.New("not yet") })
	})
	defer os.RemoveAll(dir) //nolint:errcheck // best effort
	for _, want := range []string{"waited for nothing", "exit status 3", "node.log ends with:\n$ ", "last words\nended: ", dir} {
		if !strings.Contains(r.log.String(), want) {
			t.Errorf("the test's log lacks %q:\n%s", want, &r.log)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "node.log")); err != nil {
		t.Error(err)
	}
}

func TestExpectedExitFailsNothing(t *testing.T) {
	t.Setenv(childEnv, "last words")
	var dir string
	r := record(t, func(t testing.TB) {
		dir = Dir(t)
		Start(t, filepath.Join(dir, "node.log"), os.Args[0]).Kill()
		tries := 0
		Await(t, "the second try", func() error {
			if tries++; tries < 2 {
				return errors.New("not yet")
			}
			return nil
		})
	})
	if _, err := os.Stat(dir); r.failed || err == nil {
		t.Errorf("the test failed, or left its directory:\n%s", &r.log)
	}
}

func TestRaceInChildFailsTest(t *testing.T) {
	t.Setenv(childEnv, "WARNING: DATA RACE")
	if r := record(t, func(t testing.TB) { Start(t, "", os.Args[0]).Code(t) }); !r.failed {
		t.Error("the test passed")
	}
}

func TestPollGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for cause, want := range map[error]string{errors.New("slow"): "waited 5m0s for it: slow", Final(errors.New("lost")): "waited for it: lost"} {
			if err := Poll(t, "it", func() error { return cause }); fmt.Sprint(err) != want {
				t.Errorf("got %v, want %s", err, want)
			}
		}
	})
}

func TestAddrIsHeldUntilTestEnds(t *testing.T) {
	for range 2 {
		given := map[string]int{}
		r := record(t, func(t testing.TB) {
			for range 1000 {
				given[Addr(t)]++
			}
		})
		if !r.failed || len(given) < 100 {
			t.Errorf("got %d addresses and failed %t, want a whole range and then a failure", len(given), r.failed)
		}
		for addr, times := range given {
			if times > 1 {
				t.Errorf("got %s %d times", addr, times)
			}
		}
	}
}

func TestEnvOmitsSettings(t *testing.T) {
	for name, kept := range map[string]bool{"KEYVAL_TOKEN": false, "ETCD_NAME": false, "ETCDCTL_USER": false, "https_proxy": false, "KEYVALUE": true} {
		t.Setenv(name, "x")
		if got := slices.Contains(Env(), name+"=x"); got != kept {
			t.Errorf("%s: got kept %t, want %t", name, got, kept)
		}
	}
}
