//go:build long

package pages

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

const waitLimit = harness.Patience

// tab is a browser tab with a page of keyval.
type tab struct {
	*testing.T
	ctx context.Context
}

// open opens the address in a tab. When the test ends, it closes the tab, and fails if the page has
// logged to its console.
func open(t *testing.T, address string) *tab {
	t.Helper()
	ctx, closed := chromedp.NewContext(browser, chromedp.WithExistingBrowserContext(profile(t)))
	p := &tab{T: t, ctx: ctx}
	var listening sync.WaitGroup
	messages := chromedp.Console(ctx)
	listening.Go(func() {
		for m, err := range messages {
			// The browser itself logs each error response.
			if err == nil && m.Source != "network" && (m.IsException() || m.Type == chromedp.ConsoleError || m.Type == chromedp.ConsoleWarning) {
				t.Errorf("the console has %s", m)
			}
		}
	})
	t.Cleanup(func() {
		closed()
		listening.Wait()
	})
	do(p, chromedp.Navigate(address))
	return p
}

// do runs an action in a tab.
func do[T any](p *tab, action chromedp.Action[T]) T {
	p.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitLimit)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	if err != nil {
		p.Fatal(err)
	}
	return result
}

// call calls a command of the browser's protocol.
func call[P, R any](p *tab, command cdp.Command[P, R], params P) {
	p.Helper()
	do(p, chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		_, err := chromedp.Call(ctx, command, params)
		return err
	}))
}

// eval returns the value of a JavaScript expression.
func (p *tab) eval(expression string) any {
	p.Helper()
	return do(p, chromedp.Evaluate[any](expression, chromedp.EvalAwaitPromise))
}

// until waits until a condition in JavaScript holds.
func (p *tab) until(what, condition string) {
	p.Helper()
	if err := harness.Poll(p.T, strconv.Quote(what), func() error {
		if p.eval("Boolean("+condition+")") != true {
			return errors.New("not yet")
		}
		return nil
	}); err != nil {
		p.Fatalf("%v; the page has\n%s", err, p.eval("document.body.innerText"))
	}
}

func quote(s string) string {
	text, _ := json.Marshal(s) // strings always marshal
	return string(text)
}

// sees waits until the page shows a text.
func (p *tab) sees(text string) {
	p.Helper()
	p.until("the page shows "+text, "document.body.innerText.includes("+quote(text)+")")
}

// lacks fails the test if the page shows a text.
func (p *tab) lacks(text string) {
	p.Helper()
	if shown := p.eval("document.body.innerText").(string); strings.Contains(shown, text) {
		p.Errorf("the page shows %q:\n%s", text, shown)
	}
}

// button selects the frontmost button or link with a text.
func button(text string) string {
	return "[...(document.querySelector('dialog') ?? document).querySelectorAll('button, a')].find((b) => b.innerText === " + quote(text) + ")"
}

func (p *tab) click(text string) {
	p.Helper()
	p.until("there is a button "+text, button(text))
	p.eval(button(text) + ".click()")
}

// hasButton reports whether a button or link with a text is visible.
func (p *tab) hasButton(text string) bool {
	p.Helper()
	return p.eval("Boolean("+button(text)+"?.checkVisibility())") == true
}

// enter replaces a field's contents.
func (p *tab) enter(field, text string) {
	p.Helper()
	p.until("there is "+field, "document.querySelector("+quote(field)+")")
	p.eval("(() => { const f = document.querySelector(" + quote(field) + "); f.focus(); f.select() })()")
	call(p, input.InsertText, input.InsertTextParams{Text: text})
}

// emulate sets the width of the window and the theme.
func (p *tab) emulate(width int64, theme string) {
	p.Helper()
	call(p, emulation.SetDeviceMetricsOverride, emulation.SetDeviceMetricsOverrideParams{Width: width, Height: 900, DeviceScaleFactor: 1})
	call(p, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
		{Name: "prefers-color-scheme", Value: theme}, {Name: "prefers-reduced-motion", Value: "reduce"},
	}})
}

// checkAccess fails the test if axe-core finds accessibility problems.
func (p *tab) checkAccess(what string) {
	p.Helper()
	if p.eval("typeof axe") == "undefined" {
		p.eval(axe + "; 0")
	}
	found := p.eval(`axe.run(document, {preload: false}).then((r) =>
		r.violations.map((v) => v.id + ': ' + v.help + ' ' + v.nodes.map((n) => n.target + ' ' + n.failureSummary).join('; ')).join('\n'))`)
	if found != "" {
		p.Errorf("%s: %v", what, found)
	}
}

// picture saves what the tab shows, if KEYVAL_TEST_PICTURES is set.
func (p *tab) picture(name string) {
	p.Helper()
	dir := os.Getenv("KEYVAL_TEST_PICTURES")
	if dir == "" {
		return
	}
	png := do(p, chromedp.CaptureScreenshot())
	if err := os.WriteFile(filepath.Join(dir, strings.ReplaceAll(name, " ", "-")+".png"), png, 0o644); err != nil {
		p.Fatal(err)
	}
}
