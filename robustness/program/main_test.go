package program_test

import (
	"flag"
	"fmt"
	"hash/fnv"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

var (
	binary string // the program under test; TestMain sets it
	built  string // the directory of all programs that the tests build
)

func TestMain(m *testing.M) {
	flag.Parse()
	// In the background or under nohup, the tests inherit ignored signals, and would pass that on to
	// their children. Catching such a signal restores its default action in them.
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGHUP} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	code, err := buildAndRun(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func buildAndRun(m *testing.M) (int, error) {
	var err error
	if built, err = os.MkdirTemp("", "keyval-binary-"); err != nil {
		return 0, err
	}
	defer os.RemoveAll(built)                      //nolint:errcheck // best effort
	if err := os.Chmod(built, 0o755); err != nil { //nolint:gosec // another user runs them too: see unprivileged
		return 0, err
	}
	if given := os.Getenv("KEYVAL_TEST_BINARY"); given != "" {
		binary, err = filepath.Abs(given)
	} else {
		binary, err = build("keyval", ".", "github.com/forkbikash/keyval/apps/keyval")
	}
	if err != nil {
		return 0, err
	}
	return runAtOnce(m)
}

// build builds the package pkg, resolved in dir, and returns the path of the program.
func build(name, dir, pkg string) (string, error) { return buildWith(name, dir, pkg, raceDetector) }

func buildWith(name, dir, pkg string, race bool) (string, error) {
	program := filepath.Join(built, name)
	if runtime.GOOS == "windows" {
		program += ".exe"
	}
	args := []string{pkg}
	if race {
		args = []string{"-race", pkg}
	}
	if err := fleet.Build(program, dir, args...); err != nil {
		return "", err
	}
	return program, nil
}

// writeProgram writes a program that can be executed immediately. A process that is forked while the
// file is open for writing inherits the descriptor, and the system refuses to execute such a file.
func writeProgram(name, text string) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return os.WriteFile(name, []byte(text), 0o700) //nolint:gosec // it must be executable
}

// minParallel is the minimum number of clusters that run in parallel, even on a small machine. They
// spend most of their time waiting for elections.
const minParallel = 4

func runAtOnce(m *testing.M) (int, error) {
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		if err := flag.Set("test.parallel", strconv.Itoa(max(minParallel, runtime.GOMAXPROCS(0)))); err != nil {
			return 0, err
		}
	}
	return m.Run(), nil
}

// durableStores are the log stores whose data survives kill -9.
var durableStores = []string{"bolt", "wal", "pebble"}

// Setting matrixEnv to "full" runs each test on every durable log store, as make certify does.
const matrixEnv = "KEYVAL_TEST_MATRIX"

// onStore runs test on a durable log store, which it chooses by the test's name. The tests are thus
// spread over the stores, and each always gets the same one.
func onStore(t *testing.T, test func(t *testing.T, store string)) {
	t.Helper()
	t.Parallel()
	stores := durableStores
	if os.Getenv(matrixEnv) != "full" {
		name := fnv.New32a()
		_, _ = name.Write([]byte(t.Name())) // never fails
		i := int(name.Sum32() % uint32(len(stores)))
		stores = stores[i : i+1]
	}
	for _, store := range stores {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			test(t, store)
		})
	}
}
