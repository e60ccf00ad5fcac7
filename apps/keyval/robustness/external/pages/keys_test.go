//go:build long

package pages

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

func TestUsage(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	ask(t, "PUT", node+"/key/%3Cb%3E/jobs/1", strings.Repeat("x", 5000))
	ask(t, "PUT", node+"/key/small", "x")
	ask(t, "PUT", node+"/quotas?prefix=%3Cb%3E/", `{"max_bytes":5500,"max_keys":10000}`)
	grant(t, node)
	p := open(t, page(c, 0, "keys"))
	p.sees("1 lease")
	p.sees("The whole cluster")
	p.until("the quota is nearly full", `/^<b>\/\s+92 %\s+5 KiB of 5.4 KiB\s+1 of 10,000/.test(document.querySelector('.usage tr:has(.warn)')?.innerText)`)
	for _, width := range []int64{360, 820, 1440} {
		p.emulate(width, "light")
		if p.eval("[...document.querySelectorAll('.usage .scroll')].every((e) => e.checkVisibility() && e.scrollWidth <= e.clientWidth)") != true {
			t.Errorf("at a width of %d, a table is cut off", width)
		}
		p.picture(fmt.Sprint("usage ", width))
	}
	p.until("the largest prefix comes first", `/^<b>\/\s+5 KiB/.test(document.querySelector('.usage tbody tr')?.innerText)`)
	p.checkAccess("the usage")
	p.eval("document.querySelector('.usage tbody a').focus(); document.activeElement.click()")
	p.until("it shows one level deeper", "document.querySelector('.usage tbody a')?.innerText === '<b>/jobs/'")
	p.until("the focus stays in the view", "document.querySelector('main').contains(document.activeElement)")
	ask(t, "PUT", node+"/key/%3Cb%3E/jobs/2", "x")
	p.until("it follows a write", "document.querySelector('.usage tbody td:last-child')?.innerText === '2'")
}

func TestFolderShowsValues(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	ask(t, "POST", node+"/key", `{"shop/db/host":"db1","shop/empty":"","shop/logo":"\u0000","shop/pool":"20","shop/text":"`+strings.Repeat("x", 2048)+`"}`, "Keyval-Message", "first")
	p := open(t, page(c, 0, "keys/shop%2F"))
	lists := func(pattern string) {
		t.Helper()
		p.until("the list matches "+pattern, "/"+pattern+"/.test(document.querySelector('.entries')?.innerText)")
	}
	lists(`empty\s+empty[^]*logo\s+binary, 1 B[^]*pool\s+20\s+[-\d :]+ “first”\s+text\s+x{100}… 2 KiB`)
	ask(t, "PUT", node+"/key/shop/pool", "<b>40", "Keyval-Message", "larger pool")
	lists(`pool\s+<b>40\s+[-\d :]+ “larger pool”`)
	p.checkAccess("a folder")
	for _, width := range []int64{360, 1440} {
		p.emulate(width, "light")
		p.picture(fmt.Sprint("folder ", width))
	}
	p.enter(".find", "host")
	lists(`db.host\s+db1`)
}

// A refresh keeps the keyboard's focus, whatever happens to the elements around it.
func TestRefreshKeepsFocus(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	p := open(t, page(start(t, 1), 0, "leases"))
	// Letters are list items with a key, and the others are elements without one.
	for _, tt := range []struct{ before, after string }{
		{"a b c", "b c"},
		{"a b c", "b a c"},
		{"a b c", "c a b"},
		{"b a c", "a c b"},
		{"p.notice section.b", "section.b"},
		{"section.b", "section.notice section.b"},
	} {
		got := p.eval(fmt.Sprintf(`import('./dom.js').then(({ el, show }) => {
			const draw = (names) => show(list, names.split(' ').map((name) =>
				el(name.includes('.') ? name : 'div', { 'data-key': !name.includes('.') && name }, el('button', null, name))))
			const list = document.body.appendChild(el('div'))
			draw(%q)
			const focused = [...list.querySelectorAll('button')].find((b) => b.innerText.endsWith('b'))
			focused.focus()
			draw(%q)
			const result = document.activeElement === focused && focused.innerText.endsWith('b') && [...list.children].map((e) => e.innerText).join(' ')
			list.remove()
			return result
		})`, tt.before, tt.after))
		if got != tt.after {
			t.Errorf("from %q to %q: got %v, want that order and the focus on b", tt.before, tt.after, got)
		}
	}
}

// Keys and values are text, whatever they contain, and each key can be opened.
func TestHostileKeys(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	value := `<img src=x onerror="window.pwned=1"><script>window.pwned=1</script>`
	names := map[string]string{ // as they are shown
		`<img src=x onerror=window.pwned=1>`: `<img src=x onerror=window.pwned=1>`,
		`"><script>window.pwned=1<\script>`:  `"><script>window.pwned=1<\\script>`,
		`no text \xff\xfe`:                   `no text \\xff\\xfe`,
		"..":                                 "..",
		"%2e%2e":                             "%2e%2e",
		"javascript:window.pwned=1":          "javascript:window.pwned=1",
		"invoice\u202efdp.exe":               `invoice\u{202e}fdp.exe`,
		"line\nbreak\x00":                    `line\u{a}break\u{0}`,
		"no text \xff\xfe":                   `no text \xff\xfe`,
		"?key=x#y&z":                         "?key=x#y&z",
		"filler\u3164":                       `filler\u{3164}`,
		" a  b ":                             `\u{20}a \u{20}b\u{20}`,
		"ключ 🔑":                             "ключ 🔑",
	}
	for name := range names {
		ask(t, "PUT", node+"/key/"+strings.ReplaceAll(url.QueryEscape(name), "+", "%20"), value)
	}
	p := open(t, page(c, 0, "keys"))
	for name, shown := range names {
		p.click(shown)
		p.until("the key "+shown+" is shown", "document.querySelector('#key')?.innerText === "+quote(shown))
		p.until("with its value", "document.querySelector('.content')?.innerText.trim() === "+quote(value))
		if p.eval("window.pwned") != nil {
			t.Fatalf("%q was run", name)
		}
	}

	long := "begin" + strings.Repeat("x", 3000) + "end"
	ask(t, "PUT", node+"/key/"+long, "1")
	p.click(long[:120] + "…" + long[len(long)-60:])
	p.until("a long key is whole above its value", "document.querySelector('#key')?.innerText === "+quote(long))
}

// Values that differ never look alike.
func TestInvisibleDifferences(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	p := open(t, page(c, 0, "keys"))
	for i, test := range []struct{ before, after, value, diff string }{
		{"admin", "ad\u200bmin", `ad\u{200b}min`, `+ ad\u{200b}min`},
		{`["a"]`, "[\"a\u202e\"]", "[\n  \"a\\u{202e}\"\n]", `"a\u{202e}"`},
		{"a\n\tb", "a\r\n\tb", "a\\u{d}\n\tb", `+ a\u{d}`},
		{`{"a":1}`, `{"a":1} `, "{\n  \"a\": 1\n}", "Only white space differs."},
		{`\u{ad}`, "\u00ad", `\u{ad}`, "c2 ad"},
	} {
		key := fmt.Sprint("key", i)
		ask(t, "PUT", c.Endpoints()[0]+"/key/"+key, test.before)
		ask(t, "PUT", c.Endpoints()[0]+"/key/"+key, test.after)
		p.click(key)
		p.sees(fmt.Sprint("Revert to revision ", 2*i+1))
		if got := p.eval("document.querySelector('.content').innerText"); got != test.value {
			t.Errorf("%q is shown as %q, want %q", test.after, got, test.value)
		}
		if got := p.eval("document.querySelector('.diff')?.innerText ?? ''").(string); !strings.Contains(got, test.diff) {
			t.Errorf("%q to %q: got the diff %q, want one with %q", test.before, test.after, got, test.diff)
		}
	}
}

// A concurrent change is shown, not overwritten.
func TestEdit(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	p := open(t, page(c, 0, "keys"))
	p.sees("There are no keys yet.")
	p.lacks("Select a key")
	p.click("New key")
	p.enter("dialog input", "motd")
	p.enter("dialog textarea", "mine\nsecond line")
	p.enter("dialog [name=message]", "100% <b>größer</b>")
	p.click("Create")
	p.sees("revision 1")
	p.sees("100% <b>größer</b>")
	if got := ask(t, "GET", node+"/key/motd", ""); got != `{"motd":"mine\nsecond line"}`+"\n" {
		t.Fatalf("after the key was created: %q", got)
	}

	checkCopy(p, "motd", "mine\nsecond line")

	p.click("Edit")
	p.enter("dialog textarea", "my change")
	ask(t, "PUT", node+"/key/motd", "theirs")
	p.click("Save")
	p.sees("This key was changed while you were editing it.")
	p.sees("theirs")
	p.checkAccess("a conflict")
	p.picture("conflict")
	if got := ask(t, "GET", node+"/key/motd", ""); got != `{"motd":"theirs"}`+"\n" {
		t.Fatalf("a concurrent change was overwritten: %q", got)
	}
	p.click("Overwrite")
	p.until("the new value is shown", "!document.querySelector('dialog') && document.querySelector('.content').innerText === 'my change'")

	p.click("Delete") // of the page
	p.until("there is a question", "document.querySelector('dialog')")
	p.click("Delete")
	p.sees("This key was deleted.")
	p.click("Keys")
	p.sees("There are no keys yet.")
	p.click("Deleted keys")
	p.until("the deleted key is listed", "document.querySelector('.deleted a')?.innerText.startsWith('motd')")
	p.eval("document.querySelector('.deleted a').click()")
	p.until("its history ends with the deletion", "document.querySelector('.versions li')?.innerText.startsWith('deleted')")
	p.picture("deleted key")
	p.click("Revert to revision 3")
	p.until("there is a question", "document.querySelector('dialog')")
	p.click("Revert")
	p.until("the value is back", "document.querySelector('.content')?.innerText === 'my change' && document.querySelector('#versions').innerText === '4 versions'")
}

// checkCopy copies the selected key and its value, with and without the Clipboard API.
func checkCopy(p *tab, key, value string) {
	p.Helper()
	call(p, emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true})
	for _, c := range []struct{ setup, button, want string }{
		{"0", "Copy key", key},
		{"Object.defineProperty(navigator, 'clipboard', {value: undefined}); 0", "Copy value", value},
	} {
		p.eval(c.setup)
		p.eval(button(c.button) + ".focus()")
		p.press("Enter", 13)
		p.until(c.button+" reports success", "document.activeElement.innerText === 'Copied'")
		p.eval("document.body.appendChild(document.createElement('textarea')).focus()")
		call(p, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyDown, Commands: []string{"paste"}})
		p.until(c.button+" has filled the clipboard", "document.activeElement.value === "+quote(c.want))
		p.eval("document.activeElement.remove()")
	}
}

// A list follows other clients' writes, and a folder's cost does not depend on its size, here a million
// keys.
func TestManyKeys(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	for i := range 200 {
		var keys []string
		for k := range 5000 {
			keys = append(keys, fmt.Sprintf(`"folder%03d/%04d":""`, i, k))
		}
		ask(t, "POST", node+"/key", "{"+strings.Join(keys, ",")+"}")
	}
	p := open(t, page(c, 0, "keys"))
	p.sees("1,000,000 keys in total")
	p.until("there are folders", "document.querySelectorAll('.entries li').length === 100")
	if got := p.eval("performance.getEntriesByType('resource').filter((r) => r.name.includes('/keys?')).length"); got != 2.0 {
		t.Errorf("the page made %v requests for a list, want one for the count and one for the names", got)
	}
	p.click("folder001/")
	p.sees("5,000 keys in total")
	p.click("Show more")
	p.until("there are 200", "document.querySelectorAll('.entries li').length === 200")
	p.emulate(1280, "light")
	p.eval(button("0199") + ".scrollIntoView()")
	p.click("0199")
	p.sees("The value is empty.")
	const inView = "((r) => r.top >= 0 && r.bottom <= innerHeight)(document.querySelector('%s').getBoundingClientRect())"
	p.until("the selected key and its value are in view", fmt.Sprintf(inView+" && "+inView, ".entries [aria-current]", "#key"))
	if p.eval("document.querySelector('.find').getBoundingClientRect().bottom > document.querySelector('.browse > div').getBoundingClientRect().top") == true {
		t.Error("the list covers the search field")
	}
	p.picture("long list")
	p.enter("input[type=search]", "folder001/49")
	p.sees("100 keys in total")
	ask(t, "PUT", node+"/key/folder001/49-new", "1")
	p.sees("101 keys in total")

	p.click("All keys")
	p.enter(".find", "9-NEW")
	p.sees("1 match in the first 100,000 of 1,000,001 keys")
	p.click("folder001/49-new")
	p.until("the search stays next to the selected key", "document.querySelector('#key')?.innerText === 'folder001/49-new' && document.querySelectorAll('.entries li').length === 1")
	p.checkAccess("a search")
	p.picture("search")
	p.enter(".find", "r020/4999")
	p.sees("0 matches in the first 100,000")
	p.click("Search further")
	p.sees("folder020/4999")
}

func TestWatch(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	p := open(t, page(c, 0, "watch/job%2F"))
	p.sees("Live")
	ask(t, "PUT", node+"/key/other", "1")
	ask(t, "PUT", node+"/key/job/1", "begun")
	ask(t, "DELETE", node+"/key/job/1", "")
	p.sees("Live · 2 changes")
	p.click("Pause")
	p.sees("Paused")
	if got := p.eval("document.querySelector('tbody').innerText"); !strings.Contains(got.(string), "deleted") || strings.Contains(got.(string), "other") {
		t.Errorf("got the changes %q", got)
	}
	p.click("Resume")
	p.sees("Live")
	for cut := range 3 { // at each byte of a character
		ask(t, "PUT", node+"/key/job/long", strings.Repeat("x", cut)+strings.Repeat("語", 50))
		p.sees(strings.Repeat("x", cut) + strings.Repeat("語", (120-cut)/3) + "…")
	}
	p.sees("Changes during the pause are not shown.")

	_, backup := askOnce(t, "GET", node+"/backup", "")
	ask(t, "PUT", node+"/key/job/2", "before")
	p.sees("before")
	restore(t, node, backup)
	p.sees("Live · 6 changes · some changes were missed")
	ask(t, "PUT", node+"/key/job/2", "after")
	p.until("the gap is between the changes", `/after[^]*Changes were missed[^]*before/.test(document.querySelector('tbody').innerText)`)
	p.checkAccess("a gap")
	p.picture("watch with a gap")
	p.click("Clear")
	p.lacks("missed")
}

// A user goes through the versions of a key with the keyboard, while others write it.
func TestVersions(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	for i := range 5 {
		ask(t, "PUT", node+"/key/port", fmt.Sprintf("value %d", i+1))
	}
	p := open(t, page(c, 0, "keys/?key=port"))
	p.sees("5 versions")
	const from = "document.querySelector('[data-key=from]')"
	p.eval("(() => { const s = document.querySelector('select'); s.focus(); s.value = '2'; s.dispatchEvent(new Event('change')) })()")
	p.sees("Revert to revision 2")
	p.until("the choice keeps the focus", "document.activeElement === "+from+" && "+from+".value === '2'")
	ask(t, "PUT", node+"/key/port", "value 6")
	p.sees("6 versions")
	p.until("the choice stays", "document.activeElement === "+from+" && "+from+".value === '2'")
	if got := p.eval("performance.getEntriesByType('resource').filter((r) => r.name.includes('/history?') && !r.name.includes('since_revision')).length"); got != 1.0 {
		t.Errorf("all versions were read %v times, want once", got)
	}
}

// grant returns the id of a new lease.
func grant(t *testing.T, node string) string {
	t.Helper()
	var lease struct{ ID string }
	if err := json.Unmarshal([]byte(ask(t, "POST", node+"/leases", `{"ttl":600}`)), &lease); err != nil {
		t.Fatal(err)
	}
	return lease.ID
}

func TestLeaseKeys(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	lease := grant(t, node)
	p := open(t, page(c, 0, "leases"))
	p.sees("Lease " + lease)
	p.eval("document.querySelector('summary').click()")
	p.sees("No keys are attached.")
	ask(t, "PUT", node+"/key/worker?lease="+lease, "at work")
	p.sees("worker")

	for range 1000 {
		ask(t, "PUT", node+"/key/counter", "1")
	}
	ask(t, "PUT", node+"/key/_locks/deploy/"+lease+"?lease="+lease, "ann")
	p.sees("1002") // the fencing token: revisions have no commas, so that commands accept them
	for _, view := range []string{"cluster", "keys/_locks%2F?key=_locks%2Fdeploy%2F" + lease} {
		p.eval("location.hash = " + quote("#/"+view))
		p.until(view+" shows the revision", `/revision\s1002/i.test(document.body.innerText)`)
		p.lacks("1,002")
	}
}

// A watch resumes after its node restarts, and misses no change. Meanwhile, it says why it waits.
func TestWatchResumes(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	p := open(t, page(c, 0, "watch/job"))
	p.sees("Live")
	ask(t, "PUT", node+"/key/job1", "before")
	p.sees("Live · 1 change")
	p.eval("window.online = fetch; window.fetch = () => Promise.reject(new TypeError('offline')); 0")
	c.Kill(0)
	p.sees("The node is not responding. Reconnecting")
	for reason, response := range map[string]string{ // the ways in which a node refuses a watch for now
		"No leader. Reconnecting": `'{"detail":"no leader"}', {status: 503}`,
		"Too many. Reconnecting":  `'{"detail":"too many"}', {status: 429}`,
	} {
		p.eval("window.fetch = (url) => url.pathname === '/watch' ? Promise.resolve(new Response(" + response + ")) : Promise.reject(new TypeError('offline')); 0")
		p.sees(reason)
	}
	if err := c.Restart(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	ask(t, "PUT", node+"/key/job2", "meanwhile")
	p.eval("window.fetch = window.online; 0")
	p.sees("Live · 2 changes")
}
