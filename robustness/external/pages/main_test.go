//go:build long

package pages

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
)

var (
	keyval  string          // the program under test
	axe     string          // axe-core, which checks accessibility
	browser context.Context // in which tests open tabs
	missing error           // what the machine lacks; nil for nothing
)

func TestMain(m *testing.M) {
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// errMissing means that a program that the tests need is missing. In CI, that is a failure.
var errMissing = errors.New("is not installed")

// needBrowser skips the test if there is no browser.
func needBrowser(t *testing.T) {
	t.Helper()
	if missing != nil {
		t.Skip(missing)
	}
}

func run(m *testing.M) (code int, err error) {
	program, err := findBrowser()
	if err == nil {
		axe, err = installAxe()
	}
	if errors.Is(err, errMissing) && os.Getenv("CI") == "" {
		missing = err
		return m.Run(), nil
	}
	if err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "keyval-pages-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // best effort
	if keyval, err = fleet.TestProgram(filepath.Join(dir, "keyval"), "../../../apps/keyval", "."); err != nil {
		return 0, err
	}
	var closed func()
	if browser, closed, err = startBrowser(program, filepath.Join(dir, "profile")); err != nil {
		return 0, err
	}
	defer closed()
	return m.Run(), nil
}

func startBrowser(program, profile string) (_ context.Context, closed func(), err error) {
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(program), chromedp.NoSandbox, chromedp.UserDataDir(profile), chromedp.IgnoreCertErrors, chromedp.Flag("lang", "en"),
		chromedp.Flag("host-resolver-rules", "MAP *.test 127.0.0.1"))
	allocator, end := chromedp.NewExecAllocator(context.Background(), options...)
	first, _ := chromedp.NewContext(allocator)
	if err := chromedp.Do(first); err != nil {
		end()
		return nil, nil, fmt.Errorf("start %s: %w", program, err)
	}
	return first, end, nil
}

func findBrowser() (program string, err error) {
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if program, err = exec.LookPath(name); err == nil {
			return program, nil
		}
	}
	return "", fmt.Errorf("Debian's package chromium %w", errMissing)
}

// installAxe returns the source of axe-core, at the version in the lock file in tools/js.
func installAxe() (string, error) {
	const dir = "../../../tools/js"
	name := filepath.Join(dir, "node_modules/axe-core/axe.min.js")
	if source, err := os.ReadFile(name); err == nil {
		return string(source), nil
	}
	if _, err := exec.LookPath("npm"); err != nil {
		return "", fmt.Errorf("npm %w", errMissing)
	}
	if err := command(dir, "npm", "ci", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund"); err != nil {
		return "", err
	}
	source, err := os.ReadFile(name)
	return string(source), err
}

func command(dir, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", program, err, out)
	}
	return nil
}
