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

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

var (
	axe     string          // axe-core, which checks accessibility
	browser context.Context // in which tests open tabs
	missing error           // what the machine lacks; nil for nothing
)

func TestMain(m *testing.M) {
	var closed func()
	code := harness.Main(m, func() (err error) {
		var program string
		if program, missing = findBrowser(); missing != nil {
			return nil
		}
		if axe, err = installAxe(); errors.Is(err, exec.ErrNotFound) {
			missing = err
			return nil
		}
		if err == nil {
			browser, closed, err = startBrowser(program) //nolint:fatcontext // it runs once
		}
		return err
	})
	if browser != nil {
		closed()
	}
	os.Exit(code)
}

func needBrowser(t *testing.T) {
	t.Helper()
	harness.Need(t, "Chromium and npm", missing)
}

func startBrowser(program string) (_ context.Context, closed func(), err error) {
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(program), chromedp.NoSandbox, chromedp.IgnoreCertErrors, chromedp.Flag("lang", "en"),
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
	return "", err
}

// installAxe returns the source of axe-core, at the version in the lock file in tools/js.
func installAxe() (string, error) {
	const dir = "../../../../../tools/js"
	name := filepath.Join(dir, "node_modules/axe-core/axe.min.js")
	if source, err := os.ReadFile(name); err == nil {
		return string(source), nil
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
