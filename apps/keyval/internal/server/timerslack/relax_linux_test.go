package timerslack

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Relax reaches every thread, including the runtime's monitor, which runs no goroutine.
func TestRelax(t *testing.T) {
	for _, cgo := range []string{"0", "1"} {
		t.Run("CGO_ENABLED="+cgo, func(t *testing.T) {
			if _, err := exec.LookPath("cc"); cgo == "1" && err != nil && os.Getenv("KEYVAL_TEST_NO_SKIP") == "" {
				t.Skip("no C compiler")
			}
			program := filepath.Join(t.TempDir(), "threads")
			build := exec.Command("go", "build", "-o", program, "./testdata/threads")
			build.Env = append(os.Environ(), "CGO_ENABLED="+cgo)
			if out, err := build.CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			const chosen = 7 * time.Microsecond
			for start, want := range map[time.Duration]time.Duration{usual: relaxed, chosen: chosen} {
				before, after, _ := strings.Cut(runWithSlack(t, program, start), "\n")
				wantSlack(t, "before Relax", before, start)
				wantSlack(t, "after Relax", after, want)
			}
		})
	}
}

// runWithSlack returns the output of program, started with the given timer slack.
func runWithSlack(t *testing.T, program string, slack time.Duration) string {
	t.Helper()
	runtime.LockOSThread() // never unlocked, so that the thread and its slack end with the test
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(program).CombinedOutput()
	if strings.Contains(string(out), unix.EPERM.Error()) && os.Getenv("KEYVAL_TEST_NO_SKIP") == "" {
		t.Skip("reading the slack of other threads needs CAP_SYS_NICE")
	}
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

func wantSlack(t *testing.T, when, line string, want time.Duration) {
	t.Helper()
	threads := strings.Fields(line)
	differs := func(slack string) bool { return slack != strconv.FormatInt(want.Nanoseconds(), 10) }
	if len(threads) < 2 || slices.ContainsFunc(threads, differs) {
		t.Errorf("%s: got %v, want %d ns in each of several threads", when, threads, want)
	}
}
