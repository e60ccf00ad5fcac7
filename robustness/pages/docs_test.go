//go:build long

package pages

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// needDocs returns the folder of the documentation whose pictures are to be taken again, and skips a
// test unless KEYVAL_DOCS is set.
func needDocs(t *testing.T) string {
	t.Helper()
	needBrowser(t)
	dir := os.Getenv("KEYVAL_DOCS")
	if dir == "" {
		t.Skip("make pictures takes the pictures of the documentation")
	}
	return dir
}

func save(t *testing.T, png []byte, name string) {
	t.Helper()
	if err := os.WriteFile(name, png, 0o644); err != nil { //nolint:gosec // the screenshot is not secret
		t.Fatal(err)
	}
}

// size sets the size of the window.
func (p *tab) size(width, height int64) {
	p.Helper()
	call(p, emulation.SetDeviceMetricsOverride, emulation.SetDeviceMetricsOverrideParams{Width: width, Height: height, DeviceScaleFactor: 1})
}

// Each picture of docs/learn.md is the moment at which a scene shows one of its captions.
func TestPicturesOfScenes(t *testing.T) {
	docs := needDocs(t)
	p := open(t, startDemo(t))
	p.emulate(1196, "light")
	p.size(1196, 692)
	p.until("the nodes are there", "document.querySelector('.node')")
	p.setSpeed(1)
	p.eval("for (const s of ['.playback', '#moment']) document.querySelector(s).hidden = true")
	for _, scene := range []struct {
		name, title string
		text        int
	}{
		{"election", "An election", 3},
		{"split-vote", "A split vote", 4},
		{"minority", "A minority must not write", 5},
		{"overwritten", "A deposed leader's entries", 4},
		{"catch-up", "A follower catches up", 3},
		{"snapshot", "A snapshot", 6},
		{"two-losses", "Five nodes survive two failures", 4},
	} {
		p.until("there is the scene "+scene.title, "[...document.querySelectorAll('.offer')].some((o) => o.offsetParent && o.innerText.startsWith("+quote(scene.title)+"))")
		p.eval("[...document.querySelectorAll('.offer')].find((o) => o.innerText.startsWith(" + quote(scene.title) + ")).click()")
		caption := fmt.Sprintf("document.querySelector('#captions li:nth-child(%d) button')", scene.text)
		p.until("the caption is shown", caption+" || document.querySelector('#scene-continue').click()")
		p.eval(caption + ".click()")
		if scene.name == "election" {
			p.until("votes are asked for", "(document.querySelector('#next').click(), document.querySelector('#moment').textContent.includes(': a vote request'))")
			p.eval("(() => { const t = document.querySelector('#time'); t.value = Number(t.value) + 15; t.dispatchEvent(new Event('input')) })()")
		}
		p.until("the moment is drawn", "new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(() => drawn(true))))")
		save(t, do(p, chromedp.Screenshot(".watch")), filepath.Join(docs, "learn", scene.name+".png"))
		p.click("All scenes")
	}
}

func TestPicturesOfPage(t *testing.T) {
	docs := needDocs(t)
	c := start(t, 3)
	node := c.Endpoints()[0]
	ask(t, "POST", node+"/key", `{"config/cache.json":"{}","config/mail.json":"{}","motd":"Welcome!","services/web/port":"8443"}`)
	for _, hosts := range []string{`"a.example"`, `"a.example","b.example"`, `"a.example","c.example"`} {
		ask(t, "PUT", node+"/key/config/web.json", `{"port":8443,"hosts":[`+hosts+`],"limits":{"rate":100,"burst":20}}`)
	}
	keys := open(t, page(c, 0, "keys/config%2F?key=config%2Fweb%2Ejson"))
	keys.emulate(1100, "dark")
	keys.size(1100, 600)
	keys.sees("3 versions")
	save(t, do(keys, chromedp.CaptureScreenshot()), filepath.Join(docs, "web", "keys.png"))

	c.Kill(2)
	cluster := open(t, page(c, 0, "cluster"))
	cluster.emulate(1100, "light")
	cluster.size(1100, 700)
	cluster.sees("check the machine and the log of node2")
	cluster.until("two are well, and what led to that is over", "document.querySelectorAll('.badge.state.good').length === 2 && document.querySelectorAll('.findings li').length === 2")
	save(t, do(cluster, chromedp.CaptureScreenshot()), filepath.Join(docs, "web", "cluster.png"))
}
