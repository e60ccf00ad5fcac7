package harness

import (
	"debug/buildinfo"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// Package is the import path of the program.
const Package = "github.com/forkbikash/keyval/apps/keyval"

var (
	programs string   // the directory of all programs that the tests build
	built    sync.Map // of func() (string, error), by the program's name
)

// Main runs the tests of a package after the given steps, and returns the exit code. A package that
// calls [Program] or [Build] must call it in TestMain.
func Main(m *testing.M, steps ...func() error) int {
	flag.Parse() //nolint:revive // this is the body of a TestMain
	// In the background or under nohup, the tests inherit ignored signals, and would pass that on to
	// their children. Catching such a signal restores its default action in them.
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGHUP} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	defer func() { _ = os.RemoveAll(programs) }() // best effort
	for _, step := range slices.Insert(steps, 0, createProgramsDir) {
		if err := step(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	return m.Run()
}

func createProgramsDir() (err error) {
	if programs, err = os.MkdirTemp("", "keyval-programs-"); err != nil {
		return err
	}
	return os.Chmod(programs, 0o755) // some tests run them as another user
}

// ManyAtOnce is a step for [Main] that sets the default of -parallel, for tests that mostly wait for
// elections. The upper limit leaves enough addresses for each.
func ManyAtOnce() error {
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if given {
		return nil
	}
	least := 6
	if Race { // which leaves less idle time
		least = 4
	}
	return flag.Set("test.parallel", strconv.Itoa(min(max(least, runtime.GOMAXPROCS(0)), 8)))
}

// Program returns the path of keyval: a copy of the file that KEYVAL_TEST_BINARY names, or else a
// build of the working tree.
func Program(t testing.TB) string {
	t.Helper()
	path, err := FindProgram()
	must(t, err)
	return path
}

// FindProgram is [Program] for the steps of [Main]. They may add files to its directory.
func FindProgram() (string, error) { return program(false) }

// InstrumentedProgram is like [FindProgram], but has the race detector if the tests have it. If the
// file that KEYVAL_TEST_BINARY names lacks it, the working tree is built instead.
func InstrumentedProgram() (string, error) { return program(Race) }

func program(race bool) (string, error) {
	name, args, given := "keyval", []string{Package}, os.Getenv("KEYVAL_TEST_BINARY")
	if race {
		name, args = "race/keyval", []string{"-race", Package}
	}
	return once(name, func(path string) error {
		if given == "" || race && !hasRaceDetector(given) {
			return fleet.Build(path, "", args...)
		}
		text, err := os.ReadFile(given)
		if err != nil {
			return fmt.Errorf("KEYVAL_TEST_BINARY: %w", err)
		}
		return WriteProgram(path, string(text))
	})
}

func hasRaceDetector(program string) bool {
	info, err := buildinfo.ReadFile(program)
	return err == nil && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// Build runs go build with args in dir, once for each name, and returns the path of the program.
func Build(t testing.TB, name, dir string, args ...string) string {
	t.Helper()
	path, err := once(name, func(path string) error { return fleet.Build(path, dir, args...) })
	must(t, err)
	return path
}

// once returns the path of the named program, which the first call creates.
func once(name string, create func(path string) error) (string, error) {
	if programs == "" {
		return "", errors.New("TestMain must call harness.Main")
	}
	if runtime.GOOS == "windows" {
		name += ".exe"
	}
	path := filepath.Join(programs, name)
	result, _ := built.LoadOrStore(name, sync.OnceValues(func() (string, error) {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return "", err
		}
		return path, create(path)
	}))
	return result.(func() (string, error))()
}

// WriteProgram writes a program that can be executed immediately. A process that is forked while the
// file is open for writing inherits the descriptor, and the system refuses to execute such a file.
func WriteProgram(path, text string) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return os.WriteFile(path, []byte(text), 0o755)
}

// Path returns the absolute path of a file of the repository.
func Path(name string) string {
	dir, _ := os.Getwd() // without it, the file is not found either
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.work")); err == nil {
			break
		}
	}
	return filepath.Join(dir, name)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
