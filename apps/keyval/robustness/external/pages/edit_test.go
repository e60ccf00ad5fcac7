//go:build long

package pages

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// press presses and releases a key of the keyboard.
func (p *tab) press(key string, code int64) {
	p.Helper()
	for _, kind := range []input.DispatchKeyEventType{input.DispatchKeyEventTypeKeyDown, input.DispatchKeyEventTypeKeyUp} {
		event := input.DispatchKeyEventParams{Type: kind, Key: key, Code: key, WindowsVirtualKeyCode: code}
		if key == "Enter" && kind == input.DispatchKeyEventTypeKeyDown {
			event.Text = "\r" // without it, a button is not activated
		}
		call(p, input.DispatchKeyEvent, event)
	}
}

// submitWithEnter presses Enter in the dialog's field for a message, and waits for the result.
func (p *tab) submitWithEnter() {
	p.Helper()
	p.eval("document.querySelector('dialog [name=message]').focus()")
	p.press("Enter", 13)
	p.until("the dialog is idle", "!document.querySelector('dialog [type=submit]:disabled')")
}

// revision is the cluster's revision.
func revision(t *testing.T, node string) uint64 {
	t.Helper()
	var page struct{ Revision uint64 }
	if err := json.Unmarshal([]byte(ask(t, "GET", node+"/keys?count_only=true", "")), &page); err != nil {
		t.Fatal(err)
	}
	return page.Revision
}

// value is the value of a key.
func value(t *testing.T, node, key string) string {
	t.Helper()
	var values map[string]string
	if err := json.Unmarshal([]byte(ask(t, "GET", node+"/key/"+key, "")), &values); err != nil {
		t.Fatal(err)
	}
	return values[key]
}

// A new key never replaces an existing one, even if it is renamed to a key that has the same revision
// as the first.
func TestNewKeyDoesNotOverwrite(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	ask(t, "POST", node+"/key", `{"first":"1","second":"2"}`)
	p := open(t, page(c, 0, "keys"))
	p.click("New key")
	p.enter("dialog textarea", "mine")
	for _, key := range []string{"first", "second", "first"} {
		p.enter("dialog input", key)
		p.click("Create")
		p.until("the dialog shows the value of "+key, "document.querySelector('dialog del')?.innerText.includes("+quote(map[string]string{"first": "1", "second": "2"}[key])+")")
	}
	if first, second := value(t, node, "first"), value(t, node, "second"); first != "1" || second != "2" {
		t.Errorf("the keys have the values %q and %q, want 1 and 2", first, second)
	}
	p.sees("This key already exists.")

	p.enter("dialog input", strings.Repeat("x", 5000))
	p.click("Create")
	p.until("the error is about the key", `/^The key .*keyval settings/.test(document.querySelector('dialog .problem').innerText)`)
}

// A conflict needs a choice, which a second Enter does not make. Saving then keeps
// what the other person changed elsewhere in the value.
func TestConflictKeepsBothChanges(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	for _, test := range []struct{ name, theirs, seen, choice, want string }{
		{"elsewhere", "a\nb\nc\nd\nTHEIRS", "Your text now has both changes.", "Save both changes", "MINE\nb\nc\nd\nTHEIRS"},
		{"same", "THEIRS\nb\nc\nd\nTHEIRS", "Both changes affect the same lines.", "Overwrite", "MINE\nb\nc\nd\nTHEIRS"},
	} {
		ask(t, "PUT", node+"/key/"+test.name, "a\nb\nc\nd\ne")
		p := open(t, page(c, 0, "keys/?key="+test.name))
		p.click("Edit")
		p.enter("dialog textarea", "MINE\nb\nc\nd\ne")
		ask(t, "PUT", node+"/key/"+test.name, test.theirs)
		for range 2 {
			p.submitWithEnter()
			p.sees("This key was changed while you were editing it.")
			p.sees(test.seen)
		}
		p.checkAccess("a conflict")
		p.picture("conflict " + test.name)
		if got := value(t, node, test.name); got != test.theirs {
			t.Errorf("%s: Enter stored %q, want that nothing is stored", test.name, got)
		}
		p.click(test.choice)
		p.until("the dialog is closed", "!document.querySelector('dialog')")
		if got := value(t, node, test.name); got != test.want {
			t.Errorf("%s: the choice stored %q, want %q", test.name, got, test.want)
		}
	}
}

func TestBrokenJSONIsReported(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	ask(t, "PUT", node+"/key/config", `{"pool": 40}`)
	p := open(t, page(c, 0, "keys/?key=config"))
	p.click("Edit")
	p.enter("dialog textarea", `{"pool": 40`)
	p.click("Save")
	p.sees("This is not valid JSON.")
	if got := value(t, node, "config"); got != `{"pool": 40}` {
		t.Errorf("the first Save stored %q, want that nothing is stored", got)
	}
	p.click("Save anyway")
	p.until("the dialog is closed", "!document.querySelector('dialog')")
	if got := value(t, node, "config"); got != `{"pool": 40` {
		t.Errorf("Save anyway stored %q, want what was typed", got)
	}
}

// A value that is emptied is no longer valid JSON either.
func TestEmptiedJSONIsReported(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	ask(t, "PUT", node+"/key/config", `{"pool": 40}`)
	p := open(t, page(c, 0, "keys/?key=config"))
	p.click("Edit")
	p.eval("document.querySelector('dialog textarea').value = ''")
	p.click("Save")
	p.sees("This is not valid JSON.")
	if got := value(t, node, "config"); got != `{"pool": 40}` {
		t.Errorf("the first Save stored %q, want that nothing is stored", got)
	}
}

// Bytes are not merged, and the dialog does not claim to have compared their lines.
func TestConflictOfBytes(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	ask(t, "PUT", node+"/key/bytes", "\xff\x01")
	p := open(t, page(c, 0, "keys/?key=bytes"))
	p.click("Edit")
	p.enter("dialog textarea", "ff 02")
	ask(t, "PUT", node+"/key/bytes", "\xff\x03")
	p.click("Save")
	p.sees("This key was changed while you were editing it.")
	p.lacks("lines")
	p.click("Discard my changes")
	p.until("the dialog is closed", "!document.querySelector('dialog')")
}

func TestEscapeKeepsTypedText(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	p := open(t, page(c, 0, "keys"))
	p.click("New key")
	p.enter("dialog textarea", "typed")
	p.press("Escape", 27)
	p.sees("Your changes are not saved.")
	if got := p.eval("document.querySelector('dialog textarea').value"); got != "typed" {
		t.Errorf("after Escape the text is %q, want what was typed", got)
	}
	p.press("Escape", 27)
	p.until("the second Escape closes the dialog", "!document.querySelector('dialog')")
}

func TestUnchangedValueIsNotWritten(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	for key, content := range map[string]string{"text": "a\n", "crlf": "a\r\nb", "bom": "\ufeffa", "bytes": "\xff", "broken.json": "{"} {
		t.Run(key, func(t *testing.T) {
			ask(t, "PUT", node+"/key/"+key, content)
			before := revision(t, node)
			p := open(t, page(c, 0, "keys/?key="+key))
			p.click("Edit")
			p.click("Save")
			p.until("the dialog is closed", "!document.querySelector('dialog')")
			if got := revision(t, node); got != before {
				t.Errorf("got revision %d, want %d", got, before)
			}
		})
	}
}

func TestNewKeyNeedsAName(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	var p *tab
	for _, prefix := range []string{"shop%2Fcur", "shop%2F"} {
		p = open(t, page(c, 0, "keys/"+prefix))
		p.click("New key")
		for range 2 {
			p.press("Enter", 13)
			p.sees("Enter a name for the key.")
		}
	}
	p.enter("dialog textarea", "EUR")
	p.submitWithEnter()
	p.sees("Enter a name for the key.")
	if got := revision(t, node); got != 0 {
		t.Fatalf("got revision %d, want that nothing is written", got)
	}
	p.enter("dialog input", "shop/currency")
	p.press("Enter", 13)
	p.until("the dialog is closed", "!document.querySelector('dialog')")
	if got := value(t, node, "shop/currency"); got != "EUR" {
		t.Errorf("got %q, want EUR", got)
	}
}

// Over HTTP/1.1 the page polls. Without its timers of half a second or more, it must still show each change.
func TestChangesAppearPromptly(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	ask(t, "PUT", node+"/key/motd", "hello")
	p := open(t, page(c, 0, "cluster"))
	p.sees("The only member is healthy")
	p.eval(`{
		const [later, send] = [setTimeout, fetch]
		window.polls = 0
		window.setTimeout = (f, ms) => (ms < 500 ? later(f, ms) : 0)
		window.fetch = (url, init) => send(url, init).finally(() => { if (String(url).includes('/watch?key=')) polls++ })
		location.hash = '#/keys/?key=motd'
	}`)
	p.until("a poll has found nothing", "polls > 0")
	ask(t, "PUT", node+"/key/motd", "goodbye")
	p.sees("goodbye")
}

func TestNavigationKeepsTypedText(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	ask(t, "PUT", node+"/key/motd", "hello")
	const leavingAsks = "!dispatchEvent(new Event('beforeunload', {cancelable: true}))"
	p := open(t, page(c, 0, "cluster"))
	editThenGoBack := func(text string) {
		t.Helper()
		p.eval("location.hash = '#/keys/?key=motd'")
		p.click("Edit")
		p.enter("dialog textarea", text)
		p.eval("history.back()")
		p.sees("The only member is healthy")
	}
	editThenGoBack("hello")
	p.until("a dialog without changes is closed", "!document.querySelector('dialog')")
	editThenGoBack("typed")
	p.until("leaving the page needs a confirmation", leavingAsks)
	p.click("Save")
	p.until("nothing is left to lose", "!document.querySelector('dialog') && !("+leavingAsks+")")
	if got := value(t, node, "motd"); got != "typed" {
		t.Errorf("got %q, want what was typed", got)
	}
}

func TestFocusMovesToTheKey(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	ask(t, "POST", c.Endpoints()[0]+"/key", `{"a":"1","b":"2","c":"3"}`)
	p := open(t, page(c, 0, "keys"))
	p.until("the key is listed", button("a"))
	p.eval(button("a") + ".focus()")
	p.press("Enter", 13)
	p.until("the key can be edited", button("Edit"))
	p.press("Tab", 9)
	p.press("Tab", 9)
	if got := p.eval("document.activeElement.innerText"); got != "Edit" {
		t.Errorf("after two tabs the focus is on %q, want Edit", got)
	}
}

// The history has all versions of a large value. The diff of two versions is truncated where a browser
// would be slow to show it.
func TestLargeVersions(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	for version := range 5 {
		var text strings.Builder
		for line := range 20_000 {
			fmt.Fprintf(&text, "version %d, line %d\n", version, line)
		}
		ask(t, "PUT", node+"/key/large", text.String())
	}
	p := open(t, page(c, 0, "keys/?key=large"))
	p.sees("5 versions")
	p.sees("more lines differ")
	if got := p.eval("document.querySelectorAll('.diff > *').length").(float64); got > 2100 {
		t.Errorf("the diff has %v elements, want about 2,000 at most", got)
	}
}
