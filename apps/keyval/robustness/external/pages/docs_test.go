//go:build long

package pages

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// needDocs returns the documentation directory whose screenshots are to be retaken, and skips the test
// unless KEYVAL_DOCS is set.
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
	if err := os.WriteFile(name, png, 0o644); err != nil {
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
	p.emulate(1242, "light")
	p.size(1242, 692)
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
	c := start(t, 3, short...)
	node := c.Endpoints()[0]
	ask(t, "POST", node+"/key", `{"config/cache.json":"{}","config/mail.json":"{}","motd":"Welcome!","services/web/port":"8443"}`)
	for _, v := range []struct{ hosts, message string }{
		{`"a.example"`, ""}, {`"a.example","b.example"`, "add a second host"}, {`"a.example","c.example"`, "replace b, whose disk failed"},
	} {
		ask(t, "PUT", node+"/key/config/web.json", `{"port":8443,"hosts":[`+v.hosts+`]}`, "Keyval-Message", v.message)
	}
	keys := open(t, page(c, 0, "keys/config%2F?key=config%2Fweb%2Ejson"))
	keys.emulate(1100, "dark")
	keys.size(1100, 800)
	keys.sees("3 versions")
	save(t, do(keys, chromedp.CaptureScreenshot()), filepath.Join(docs, "web", "keys.png"))

	for i := range 19 {
		ask(t, "PUT", fmt.Sprint(node, "/key/jobs/", i), strings.Repeat("x", 50_000))
	}
	ask(t, "PUT", node+"/quotas?prefix=jobs/", `{"max_bytes":2097152,"max_keys":1000}`)
	usage := open(t, page(c, 0, "keys"))
	usage.emulate(1100, "light")
	usage.size(1100, 880)
	usage.sees("19 of 1,000")
	usage.sees("Welcome!")
	save(t, do(usage, chromedp.CaptureScreenshot()), filepath.Join(docs, "web", "usage.png"))

	c.Kill(2)
	cluster := open(t, page(c, 0, "cluster"))
	cluster.emulate(1100, "light")
	cluster.size(1100, 700)
	cluster.sees("check the machine and the log of node2")
	cluster.until("two are well, and what led to that is over", "document.querySelectorAll('.badge.state.good').length === 2 && !document.querySelector('.findings')")
	save(t, do(cluster, chromedp.CaptureScreenshot()), filepath.Join(docs, "web", "cluster.png"))
}

// The charts need minutes of data, so this test waits. The picture shows a change that has multiplied
// the writes. The crash comes before it, so that the change cannot be mistaken for its cause.
func TestPicturesOfTimeline(t *testing.T) {
	docs := needDocs(t)
	c := start(t, 3, short...)
	leader, err := c.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	survivor := (leader + 1) % 3
	node := c.Endpoints()[survivor]
	ask(t, "PUT", node+"/key/config/workers.json", `{"report_every":"2s","timeout":"5s"}`)
	var interval atomic.Int64
	interval.Store(int64(2 * time.Second))
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for i := range 30 {
		clients.Go(func() { reportStatus(ctx, fmt.Sprintf("%s/key/status/worker-%d", node, i), &interval) })
	}
	time.Sleep(50 * time.Second)
	c.Kill(leader)
	time.Sleep(8 * time.Second)
	if err := c.Restart(t.Context(), leader); err != nil {
		t.Fatal(err)
	}
	time.Sleep(70 * time.Second)
	ask(t, "PUT", node+"/key/config/workers.json", `{"report_every":"0.4s","timeout":"5s"}`, "Keyval-Message", "fresher status for the dashboard")
	interval.Store(int64(400 * time.Millisecond))
	time.Sleep(65 * time.Second)

	p := open(t, page(c, survivor, "timeline?range=3m"))
	p.emulate(1200, "light")
	p.size(1200, 1110)
	p.sees("What changed?")
	p.drag(0.45, 0.85)
	p.sees("Clear selection")
	p.sees(`"report_every": "0.4s"`)
	p.sees("All 3 members are healthy")
	p.until("the change is marked, and all are counted", "document.querySelector('.marker.key') && !document.body.innerText.includes('Reading the changes')")
	save(t, do(p, chromedp.CaptureScreenshot()), filepath.Join(docs, "web", "timeline.png"))
}

// reportStatus writes a key at an interval until ctx ends. It ignores failures, which the timeline is to show.
func reportStatus(ctx context.Context, address string, interval *atomic.Int64) {
	for ; ctx.Err() == nil; time.Sleep(time.Duration(interval.Load())) {
		r, _ := http.NewRequestWithContext(ctx, http.MethodPut, address, strings.NewReader(time.Now().Format(time.RFC3339Nano))) // the address is valid
		if resp, err := http.DefaultClient.Do(r); err == nil {
			_ = resp.Body.Close()
		}
	}
}
