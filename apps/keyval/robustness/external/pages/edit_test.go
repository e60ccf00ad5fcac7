//go:build long

package pages

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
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
	p.sees("Press Create again to replace its value")

	p.enter("dialog input", strings.Repeat("x", 5000))
	p.click("Create")
	p.until("the error is about the key", `/^The key .*keyval settings/.test(document.querySelector('dialog .problem').innerText)`)
}

// Saving again after a conflict keeps what the other person changed elsewhere in the value.
func TestConflictKeepsBothChanges(t *testing.T) {
	c := start(t, 1)
	node := c.Endpoints()[0]
	for _, test := range []struct{ name, theirs, seen, want string }{
		{"elsewhere", "a\nb\nc\nd\nTHEIRS", "Your text now has both changes.", "MINE\nb\nc\nd\nTHEIRS"},
		{"same", "THEIRS\nb\nc\nd\nTHEIRS", "Both changes affect the same lines.", "MINE\nb\nc\nd\nTHEIRS"},
	} {
		ask(t, "PUT", node+"/key/"+test.name, "a\nb\nc\nd\ne")
		p := open(t, page(c, 0, "keys/?key="+test.name))
		p.click("Edit")
		p.enter("dialog textarea", "MINE\nb\nc\nd\ne")
		ask(t, "PUT", node+"/key/"+test.name, test.theirs)
		p.click("Save")
		p.sees("This key was changed while you were editing it.")
		p.sees(test.seen)
		if got := value(t, node, test.name); got != test.theirs {
			t.Errorf("%s: the first Save stored %q, want that nothing is stored", test.name, got)
		}
		p.click("Save")
		p.until("the dialog is closed", "!document.querySelector('dialog')")
		if got := value(t, node, test.name); got != test.want {
			t.Errorf("%s: the second Save stored %q, want %q", test.name, got, test.want)
		}
	}
}

func TestBrokenJSONIsReported(t *testing.T) {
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
	p.click("Save")
	p.until("the dialog is closed", "!document.querySelector('dialog')")
	if got := value(t, node, "config"); got != `{"pool": 40` {
		t.Errorf("the second Save stored %q, want what was typed", got)
	}
}

// A value that is emptied is no longer valid JSON either.
func TestEmptiedJSONIsReported(t *testing.T) {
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
	c := start(t, 1)
	node := c.Endpoints()[0]
	ask(t, "PUT", node+"/key/bytes", "\xff\x01")
	p := open(t, page(c, 0, "keys/?key=bytes"))
	p.click("Edit")
	p.enter("dialog textarea", "ff 02")
	ask(t, "PUT", node+"/key/bytes", "\xff\x03")
	p.click("Save")
	p.sees("This key was changed while you were editing it.")
	p.sees("Save again to replace its value with yours.")
}

func TestEscapeKeepsTypedText(t *testing.T) {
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

// The history has all versions of a large value. The diff of two versions is truncated where a browser
// would be slow to show it.
func TestLargeVersions(t *testing.T) {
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
