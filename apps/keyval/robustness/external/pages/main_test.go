//go:build long

package pages

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

var (
	axe     string          // axe-core, which checks accessibility
	browser context.Context // in which tests create their profiles
	missing error           // what the machine lacks; nil for nothing
)

func TestMain(m *testing.M) {
	var closed func()
	code := harness.Main(m, harness.ManyAtOnce, func() (err error) {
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

// needBrowser creates the [profile] of a top-level test, unless it has one.
func needBrowser(t *testing.T) {
	t.Helper()
	harness.Need(t, "Chromium and npm", missing)
	if _, ok := profiles.Load(t.Name()); ok {
		return
	}
	b := chromedp.FromContext(browser).Browser
	created, err := cdp.Call(browser, b, target.CreateBrowserContext, target.CreateBrowserContextParams{})
	if err != nil {
		t.Fatal(err)
	}
	profiles.Store(t.Name(), created.BrowserContextID)
	t.Cleanup(func() {
		profiles.Delete(t.Name())
		if _, err := cdp.Call(browser, b, target.DisposeBrowserContext, target.DisposeBrowserContextParams(created)); err != nil {
			t.Error(err)
		}
	})
}

// profiles maps the name of each top-level test to its browser context.
var profiles sync.Map

// profile returns the browser context in which a test and its subtests open tabs. The tabs share cookies,
// storage and connections, like those of one user. Other tests must not: a cookie applies to all ports.
func profile(t *testing.T) cdp.BrowserContextID {
	test, _, _ := strings.Cut(t.Name(), "/")
	id, _ := profiles.Load(test)
	return id.(cdp.BrowserContextID)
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

// findBrowser prefers the headless shell, which draws no toolbars for each window.
func findBrowser() (program string, err error) {
	for _, name := range []string{"chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"} {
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
