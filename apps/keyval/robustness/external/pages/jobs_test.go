//go:build long

package pages

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// Everyday jobs with keys. They share a node, and each has its own prefix.
func TestJobs(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	node := start(t, 1).Endpoints()[0]
	for _, job := range []struct {
		name string
		run  func(t *testing.T, node string)
	}{
		{"many tabs", saveWithManyTabs},
		{"pending dialog", typeWhilePending},
		{"revert of an earlier change", revertEarlierChange},
		{"phone", browseOnPhone},
		{"undo", deleteBeyondHistory}, // last, because it shrinks the history
	} {
		t.Run(job.name, func(t *testing.T) { job.run(t, node) })
	}
}

// The tabs of a browser share six connections to a node.
func saveWithManyTabs(t *testing.T, node string) {
	ask(t, "PUT", node+"/key/tabs/a", "old")
	var tabs []*tab
	for _, view := range []struct{ address, shows string }{{"watch/tabs", "Live"}, {"keys/?key=tabs%2Fa", "1 version"}} {
		for range 3 {
			p := open(t, node+"/ui/#/"+view.address)
			p.sees(view.shows)
			tabs = append(tabs, p)
		}
	}
	p := tabs[len(tabs)-1]
	p.click("Edit")
	p.enter("dialog textarea", "saved among tabs")
	p.click("Save")
	p.until("the dialog is closed", "!document.querySelector('dialog')")
	for _, p := range tabs {
		p.sees("saved among tabs")
		p.lacks("has not responded")
	}
}

func typeWhilePending(t *testing.T, node string) {
	ask(t, "PUT", node+"/key/pending/a", "old")
	p := open(t, node+"/ui/#/keys/?key=pending%2Fa")
	p.emulate(390, "light")
	p.eval(`const online = fetch
		window.fetch = async (url, init) => {
			if (init.method === 'POST' && await new Promise((resolve) => { window.release = resolve })) throw new TypeError('offline')
			return online(url, init)
		}; 0`)
	interfere := func() {
		t.Helper()
		p.until("the request is pending", "window.release")
		p.eval("document.querySelector('dialog :is(textarea, input)').focus()")
		call(p, input.InsertText, input.InsertTextParams{Text: "too late"})
		p.click("Cancel")
		for range 3 {
			p.press("Escape", 27)
		}
		p.eval("dispatchEvent(new Event('hashchange'))")
		if got := p.eval("document.querySelector('dialog[open] :is(textarea, input)')?.value.includes('too late') ?? 'closed'"); got != false {
			t.Fatalf("the pending dialog took the text, or was closed: %v", got)
		}
		p.sees("Working…")
	}
	p.click("Edit")
	p.enter("dialog textarea", "new")
	p.click("Save")
	interfere()
	p.checkAccess("a pending dialog")
	p.picture("pending")
	p.eval("release(true); release = null; 0")
	p.sees("may still have been applied")
	p.enter("dialog textarea", "newer") // a failure unlocks it
	p.click("Save")
	p.until("the request is pending", "window.release")
	p.eval("release(); release = null; 0")
	p.until("it is saved", "!document.querySelector('dialog') && document.querySelector('.content').innerText === 'newer'")

	p.click("Delete")
	p.confirm()
	interfere()
	p.eval("release()")
	p.sees("This key was deleted.")
}

func revertEarlierChange(t *testing.T, node string) {
	ask(t, "POST", node+"/key", `{"import/host":"db1","import/port":"5432"}`)
	ask(t, "PUT", node+"/key/import/port", "6432", "Keyval-Message", "use the pooler")
	p := open(t, node+"/ui/#/timeline?prefix=import%2F")
	p.emulate(390, "light")
	p.click("Revert")
	p.sees("This writes 1 key.")
	p.lacks("changed again")
	p.click("Cancel")
	p.click("1 earlier change")
	p.eval("[...document.querySelectorAll('.earlier button')].find((b) => b.innerText === 'Revert').click()")
	p.sees("This deletes 1 key.")
	if got := p.eval("document.querySelector('dialog').innerText").(string); !strings.Contains(got, "also undoes this later change") || !strings.Contains(got, "use the pooler") {
		t.Errorf("the dialog does not warn of the later change:\n%s", got)
	}
	p.checkAccess("a later change")
	p.picture("later change")
}

func browseOnPhone(t *testing.T, node string) {
	var keys []string
	for i := range 150 {
		keys = append(keys, fmt.Sprintf(`"phone/%03d/k":"v","phone/120/%03d":"v"`, i, i))
	}
	ask(t, "POST", node+"/key", "{"+strings.Join(keys, ",")+"}")
	p := open(t, node+"/ui/#/keys/phone%2F")
	p.emulate(390, "light")
	// follow scrolls to a link and follows it. It returns a condition: that the link is where it was.
	follow := func(link string) string {
		t.Helper()
		p.until("the list has "+link, button(link))
		top := p.eval(button(link) + ".scrollIntoView({block: 'center'}), " + button(link) + ".getBoundingClientRect().top")
		p.click(link)
		return fmt.Sprintf("%[1]s?.checkVisibility() && Math.abs(%[1]s.getBoundingClientRect().top - %v) < 2", button(link), top)
	}
	p.click("Show more")
	atFolder := follow("120/")
	p.until("the folder is shown from its top", "document.querySelector('.excerpt')?.innerText === 'v' && scrollY === 0")
	atKey := follow("080")
	p.until("the key is shown from its top", "document.querySelector('.content') && scrollY === 0")
	p.eval("history.back()")
	p.until("the list is back at the key", atKey)
	p.picture("place in the list")
	p.eval("history.back()")
	p.until("the list is back at the folder", atFolder)
	p.eval("history.forward()")
	p.until("the list is at the key again", atKey)
	atKey = follow("040")
	p.click("← Keys")
	p.until("the link returns to the key", atKey)
	p.click("phone/")
	p.until("the breadcrumb returns to the folder", atFolder)
}

func deleteBeyondHistory(t *testing.T, node string) {
	ask(t, "PATCH", node+"/settings", `{"history_bytes":65536,"journal_bytes":65536}`)
	ask(t, "PUT", node+"/key/undo/small", "1")
	ask(t, "PUT", node+"/key/undo/leased?lease="+grant(t, node), "1")
	ask(t, "PUT", node+"/key/undo/medium", strings.Repeat("x", 10_000))
	ask(t, "PUT", node+"/key/undo/large", "1")
	ask(t, "PUT", node+"/key/undo/large", strings.Repeat("x", 70_000))
	p := open(t, node+"/ui/#/keys")
	p.emulate(390, "light")
	for _, c := range []struct{ key, action, want string }{
		{"small", "Delete", "so you can revert this"},
		{"leased", "Delete", "may stay only in the recent history"},
		{"medium", "Delete", "may stay only in the recent history"},
		{"large", "Delete", "This cannot be undone"},
		{"large", fmt.Sprintf("Revert to revision %d", revision(t, node)-1), "This cannot be undone"},
	} {
		p.eval("location.hash = '#/keys/?key=undo%2F" + c.key + "'")
		p.until("the key is shown", "document.querySelector('#key')?.innerText === 'undo/"+c.key+"'")
		p.click(c.action)
		p.sees(c.want)
		p.picture("undo " + c.key)
		p.click("Cancel")
	}
}
