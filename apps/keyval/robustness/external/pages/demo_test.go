//go:build long

package pages

import (
	"bufio"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// startDemo runs keyval demo until the test ends, and returns the address of its page.
func startDemo(t *testing.T) string {
	t.Helper()
	needBrowser(t)
	cmd := exec.Command(harness.Program(t), "demo", "-addr", "localhost:0")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // Wait reports an earlier exit
		if err := cmd.Wait(); err != nil {
			t.Errorf("keyval demo: %v", err)
		}
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`http://\S+`).FindString(line)
}

const leader = "document.querySelector('.node.leader')"

// setSpeed selects how many times slower than real time the demo plays.
func (p *tab) setSpeed(scale int) {
	p.Helper()
	p.eval(fmt.Sprintf("(() => { const s = document.querySelector('#scale'); s.value = '%d'; s.dispatchEvent(new Event('change')) })()", scale))
}

func TestDemo(t *testing.T) {
	t.Parallel()
	p := open(t, startDemo(t))
	p.until("the nodes are there", "document.querySelector('.node')")
	p.setSpeed(1)
	p.click("Start a new cluster")
	p.until("the cluster runs at that speed", "document.querySelector('#speed-note').hidden")
	p.sees("A cluster of 3 nodes starts.")
	p.until("there is a leader", leader)
	p.checkAccess("the demo")
	for _, width := range []int64{390, 820, 1440} {
		for _, theme := range []string{"light", "dark"} {
			p.emulate(width, theme)
			if p.eval("document.documentElement.scrollWidth > innerWidth") == true {
				t.Errorf("the demo is wider than a window of %d pixels", width)
			}
			p.picture("demo " + theme + " " + map[int64]string{390: "phone", 820: "tablet", 1440: "wide"}[width])
		}
	}

	p.click("Try it yourself")
	const hostile = `<img src=x onerror=document.title='run'>`
	p.enter("[name=key]", hostile)
	p.click("Write")
	p.sees("write " + hostile + " = Lima")
	p.until("a majority has it", "document.querySelector('#requests .good')")
	p.until("the setup takes one column", "document.querySelector('#logs .what')?.innerText === 'cluster setup'")
	p.enter("[name=value]", "")
	p.click("Write")
	p.sees("write " + hostile + " = an empty value")
	if title := p.eval("document.title"); title == "run" {
		t.Error("a key was run as a script")
	}
	p.checkAccess("the demo after a write")

	checkSpeed(p)

	p.eval("window.old = " + leader + ".querySelector('.id').textContent")
	p.eval(leader + ".focus()")
	p.press("Enter", 13)
	p.until("the node's menu has the focus", "document.activeElement.ariaLabel === 'Stop: ' + old && document.activeElement.closest('#node-menu')")
	p.checkAccess("a node's menu")
	p.picture("demo node menu")
	p.press("Enter", 13)
	p.until("another leads", leader+"?.querySelector('.id').textContent !== old && "+leader)
	p.eval("window.cut = " + leader + "; cut.focus()")
	p.press("Enter", 13)
	p.until("the leader can be isolated", "document.querySelector('#node-menu [aria-label^=Isolate]').checkVisibility()")
	p.eval("document.querySelector('#node-menu [aria-label^=Isolate]').click()")
	p.until("it is a candidate", "cut.matches('.candidate')")
	if got := p.eval("cut.textContent").(string); !strings.Contains(got, "in the pre-vote") {
		t.Errorf("the former leader shows %q, want that it is in the pre-vote", got)
	}
	p.picture("demo pre-vote")
	p.click("Pause")
	p.click("Back")
	p.sees("s ago.")
	p.click("Live")
	checkScene(p)
}

// checkSpeed changes the speed, which must slow down the playback and leave the cluster alone.
func checkSpeed(p *tab) {
	p.Helper()
	p.eval("performance.clearResourceTimings()")
	p.setSpeed(8)
	p.until("the playback falls behind", "/^[1-9]\\d* s ago/.test(document.querySelector('#moment').textContent)")
	p.setSpeed(1)
	p.click("Live")
	p.sees("Live.")
	if got := p.eval("performance.getEntriesByType('resource').map((r) => r.name).filter((name) => name.endsWith('/cluster')).join()"); got != "" {
		p.Errorf("changing the speed sent %v", got)
	}
}

// checkScene steps through the start of the election scene.
func checkScene(p *tab) {
	p.Helper()
	const captions = "document.querySelectorAll('#captions li').length"
	p.click("Guided scenes")
	p.eval("document.querySelector('.offer').click()")
	p.sees("Here are three nodes, all stopped.")
	p.until("the previous cluster's events are gone", "!document.querySelector('#story').textContent.includes('A client asks')")
	p.checkAccess("a guided scene")

	// Pause the page right away, and watch the election on a separate event stream.
	p.eval(`new Promise((resolve) => {
		const events = new EventSource('events')
		events.onmessage = (e) => e.data.includes('is the leader: it has') && resolve(events.close());
		` + button("Continue") + `.click();
		` + button("Pause") + `.click()
	})`)
	if got := p.eval("new Promise(requestAnimationFrame).then(() => " + captions + ")"); got != 1.0 {
		p.Errorf("a paused scene has %v captions, want 1", got)
	}

	p.click("Play")
	p.sees("is now a candidate")
	p.until("the playback stops at the candidate", button("Play")+" && document.querySelector('.node.candidate') && !"+leader+" && "+captions+" === 3")
	p.picture("demo scene")
	p.click("Continue")
	p.sees("is the leader: it has")
	p.click("Continue")
	p.sees("The small dots are heartbeats.")
	p.picture("demo scene waits")
	p.click("All scenes")
	p.until("the scenes are offered again", "document.querySelector('.offer').offsetParent")
}
