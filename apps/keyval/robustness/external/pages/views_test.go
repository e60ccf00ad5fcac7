//go:build long

package pages

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// Each view works in both themes and three widths: without errors, usable with a keyboard and a screen
// reader, and never wider than the window.
func TestViews(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 3)
	node := c.Endpoints()[0]
	ask(t, "POST", node+"/key", `{"services/web/port":"8080","services/mail/port":"25","motd":"Welcome, all!",
		"config.json":"{\"hosts\":[\"a.example\"],\"rate\":100}","a-key-with-a-name-`+fmt.Sprintf("%0200d", 0)+`":"1"}`)
	ask(t, "PUT", node+"/key/config.json", `{"hosts":["a.example","b.example"],"rate":200}`)
	lease := grant(t, node)
	ask(t, "PUT", node+"/key/_locks/deploy/"+lease+"?lease="+lease, "ann at laptop")
	for name, view := range map[string]struct{ address, shows string }{
		"timeline": {"timeline", "The history begins at"},
		"cluster":  {"cluster", "All 3 members are healthy"},
		"keys":     {"keys", "6 keys in total"},
		"value":    {"keys/?key=config%2Ejson", "Revert to revision 1"},
		"leases":   {"leases", "left · _locks/deploy/"},
		"watch":    {"watch", "Live"},
	} {
		t.Run(name, func(t *testing.T) {
			p := open(t, page(c, 1, view.address))
			p.sees(view.shows)
			for _, width := range []int64{360, 820, 1440} {
				for _, theme := range []string{"light", "dark"} {
					what := fmt.Sprintf("%s %d %s", name, width, theme)
					p.emulate(width, theme)
					if p.eval("document.documentElement.scrollWidth > innerWidth") != false {
						t.Errorf("%s: the page is wider than the window", what)
					}
					if (width < 800) == (theme == "light") { // a second for each would add up
						p.checkAccess(what)
					}
					p.picture(what)
				}
			}
		})
	}
}

// A user watches a follower while the leader dies, then all others, and then that node.
func TestClusterDies(t *testing.T) {
	t.Parallel()
	c := start(t, 3, short...)
	leader, err := c.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	watched, other := (leader+1)%3, (leader+2)%3
	p := open(t, page(c, watched, "cluster"))
	p.emulate(1280, "light")
	p.sees("All 3 members are healthy")
	var cluster struct {
		ID string `json:"cluster_id"`
	}
	if err := json.Unmarshal([]byte(ask(t, "GET", c.Endpoints()[watched]+"/cluster", "")), &cluster); err != nil {
		t.Fatal(err)
	}
	short := cluster.ID[strings.LastIndex(cluster.ID, ".")+1:][:8]
	name := "keyval " + short
	p.until("the title shows the health and the cluster", "document.title === "+quote("✓ Healthy · Cluster · "+name))
	p.sees(fmt.Sprintf("Cluster %s via node%d", short, watched))
	p.click("Keys")
	c.Kill(leader)
	for _, view := range []string{"Timeline", "Keys", "Leases", "Watch"} {
		p.click(view)
		warning := fmt.Sprintf("node%d is not responding", leader)
		p.until("the title warns", "document.title === "+quote("⚠ "+warning+" · "+view+" · "+name))
		p.sees(warning)
	}
	p.checkAccess("the health banner")
	p.picture("health banner")
	p.click("Details")
	p.until("the banner gives way to the cluster view", "document.querySelector('#health').hidden")
	p.sees(fmt.Sprintf("node%d is not responding", leader))
	p.sees("check the machine and the log of node") // the remedy
	p.until("another node leads", "[...document.querySelectorAll('.member')].some((m) => /Leader/.test(m.innerText) && /Healthy/.test(m.innerText))")
	p.checkAccess("a dead member")
	p.picture("dead member")
	p.until("there is a question", fmt.Sprintf(`(document.querySelector('[aria-label="Remove node%d"]')?.click(), document.querySelector('dialog'))`, other))
	p.sees("2 voters will remain, of which 1 is not responding, so the cluster would have no quorum")
	if p.eval("document.querySelector('dialog [type=submit]').disabled") != true {
		t.Error("a removal that the cluster will refuse can be confirmed")
	}
	p.click("Cancel")
	p.until("the question is gone", "!document.querySelector('dialog')")
	c.Kill(other)
	p.sees(fmt.Sprintf("node%d cannot reach any other member", watched))
	p.until("one banner says what to do", "!document.querySelector('.findings .bad') && /What to do:.*docs.recovery.md/.test(document.querySelector('.verdict').innerText)")
	p.until("both members have a time", `document.body.innerText.match(/Last seen\s+[\d :-]{8}/g)?.length === 2`)
	for _, futile := range []string{"Remove", "Make leader", "Download a backup", "Try another member"} {
		p.lacks(futile)
	}
	p.checkAccess("no quorum")
	p.picture("cut off")
	c.Kill(watched)
	p.sees(fmt.Sprintf("node%d has not responded since", watched))
	p.checkAccess("a dead node")
	p.picture("dead node")
}

func TestFindingIsShownOnceWithItsCommands(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	ask(t, "PUT", node+"/key/jobs/1", "1")
	ask(t, "PUT", node+"/quotas?prefix=jobs/", `{"max_keys":1}`)
	p := open(t, page(c, 0, "cluster"))
	p.sees("100 % of its quota")
	if got := p.eval("document.querySelector('main').innerText.match(/100 % of its quota/g).length"); got != 1.0 {
		t.Errorf("the finding is shown %v times, want once", got)
	}
	p.until("commands are marked", "[...document.querySelectorAll('.verdict code')].some((c) => c.innerText.startsWith('keyval quota set'))")
	p.picture("finding")
}

func TestDrainButton(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	p := open(t, page(start(t, 3), 0, "cluster"))
	p.click("Drain")
	p.click("Drain node0")
	p.until("the member is drained", "!document.querySelector('dialog') && /Drained/.test(document.querySelector('.member header').innerText)")
	p.picture("drained")
	p.click("Undrain")
	p.click("Undrain node0")
	p.until("it is no longer drained", "!/Drained/.test(document.querySelector('.member header').innerText)")
}

func TestWatchFitsAPhone(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	p := open(t, page(c, 0, "watch"))
	p.emulate(360, "light")
	p.sees("Live")
	ask(t, "PUT", c.Endpoints()[0]+"/key/config/db/pool", "20")
	ask(t, "PUT", c.Endpoints()[0]+"/key/config/db/pool", "forty")
	p.sees("forty")
	if p.eval("document.querySelector('.watch td:last-child').getBoundingClientRect().right <= innerWidth") != true {
		t.Error("the value is off screen")
	}
	p.checkAccess("changes on a phone")
	p.picture("watch on a phone")
}

// The cluster view and the timeline report the same time without a leader.
func TestViewsAgreeOnOutage(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 3)
	leader, err := c.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	p := open(t, page(c, (leader+1)%3, "cluster"))
	p.sees("All 3 members are healthy")
	c.Kill(leader)
	eventually(t, "an election has the length of the last outage", func() bool {
		return p.eval(`fetch('/timeline').then((r) => r.json()).then(async ({ outages }) => {
			const { duration } = await import('./text.js')
			const o = outages.at(-1)
			return [...document.querySelectorAll('tbody tr')].some(({ cells }) =>
				cells[0].innerText === o?.leader && cells[4].innerText === duration((Date.parse(o.until) - Date.parse(o.since)) / 1000))
		})`) == true
	})
	p.picture("elections")
}

func TestWritesAreOfferedOnlyWithLeader(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 3, short...)
	ask(t, "PUT", c.Endpoints()[0]+"/key/port", "80")
	ask(t, "PUT", c.Endpoints()[0]+"/key/port", "8080")
	writes := map[*tab][]string{}
	for view, buttons := range map[string][]string{
		"keys/?key=port":    {"New key", "Edit", "Delete", "Revert to revision 1"},
		"timeline?prefix=p": {"Revert", "Revert all"},
	} {
		p := open(t, page(c, 0, view))
		p.emulate(1280, "light")
		writes[p] = buttons
	}
	offered := func(want bool) {
		t.Helper()
		for p, buttons := range writes {
			for _, b := range buttons {
				eventually(t, fmt.Sprintf("%s is offered: %t", b, want), func() bool { return p.hasButton(b) == want })
			}
		}
	}
	offered(true)
	c.Kill(1)
	c.Kill(2)
	offered(false)
	open(t, page(c, 0, "keys/?key=port")).sees("8080") // from the node's own state
	keys := open(t, page(c, 0, "keys/"))
	keys.sees("8080")
	keys.until("the node has refused two watches",
		"performance.getEntriesByType('resource').filter((e) => e.name.includes('/watch') && e.responseStatus === 503).length >= 2")
	keys.sees("8080")
	keys.lacks("resume at another node")
	if err := c.Restart(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	offered(true)
}

// A node that restarts without a quorum cannot apply its log, which does not make it empty.
func TestRestartedSurvivorIsNotEmpty(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 3, short...)
	ask(t, "PUT", c.Endpoints()[0]+"/key/port", "80")
	for i := range 3 {
		c.Kill(i)
	}
	restarted := make(chan struct{})
	go func() {
		defer close(restarted)
		_ = c.Restart(t.Context(), 0) // it never becomes ready
	}()
	t.Cleanup(func() { <-restarted })
	eventually(t, "the survivor serves the page", func() bool {
		resp, err := http.Get(page(c, 0, "cluster"))
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
	p := open(t, page(c, 0, "cluster"))
	p.sees("Uptime")
	for _, fact := range []string{"Revision", "Keys", "Lag", "State"} {
		if p.eval("/"+fact+`\s+unknown/.test(document.body.innerText)`) != true {
			t.Errorf("%s has a value, want unknown", fact)
		}
	}
}

func TestPageRecoversWhenNodeReturns(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	p := open(t, page(c, 0, "cluster"))
	p.sees("The only member is healthy")
	c.Kill(0)
	p.sees("node0 has not responded since")
	if err := c.Restart(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	p.sees("The only member is healthy")
}
