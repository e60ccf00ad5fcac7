//go:build long

package pages

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// Each change to the cluster asks for confirmation.
func TestMaintenance(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 3)
	leader, err := c.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	next, third := fmt.Sprintf("node%d", (leader+1)%3), fmt.Sprintf("node%d", (leader+2)%3)
	p := open(t, page(c, (leader+1)%3, "cluster"))
	p.sees("All 3 members are healthy")
	of := func(id, name string) string {
		return "[...document.querySelectorAll('[data-key=" + id + "] button')].find((b) => b.innerText === " + quote(name) + ")"
	}

	p.eval(of(next, "Make leader") + ".click()")
	p.checkAccess("a question")
	p.click("Transfer leadership")
	p.until(next+" leads", "document.querySelector('[data-key="+next+"]').innerText.includes('Leader')")

	p.eval(of(third, "Remove") + ".click()")
	p.sees("2 voters will remain, so the cluster will not tolerate any failure.")
	p.picture("removal")
	p.click("Cancel")
	p.until("the question is gone", "!document.querySelector('dialog')")
	if members := ask(t, "GET", c.Endpoints()[leader]+"/cluster", ""); !strings.Contains(members, third) {
		t.Errorf("%s was removed without a yes: %s", third, members)
	}
	p.eval(of(third, "Remove") + ".click()")
	p.click("Remove " + third)
	p.until(third+" is gone", "!document.querySelector('[data-key="+third+"]')")

	p.eval("HTMLAnchorElement.prototype.click = function () { window.saved = this.href }")
	p.eval("[...document.querySelectorAll('button')].find((b) => b.innerText === 'Download a backup').click()")
	p.eval("document.querySelector('dialog [type=submit]').click()")
	p.until("the backup is asked for", "window.saved")
	if got := ask(t, "GET", p.eval("window.saved").(string), ""); got == "" {
		t.Error("the backup is empty")
	}
}

// act confirms an action on a member's card.
func (p *tab) act(action, id string) {
	p.Helper()
	b := "[...document.querySelectorAll('[data-key=" + id + "] button')].find((b) => b.innerText === " + quote(action) + ")"
	p.until(id+" offers "+action, b)
	p.eval(b + ".click()")
	p.click(action + " " + id)
	p.until("the dialog is closed", "!document.querySelector('dialog')")
}

// A cluster loses its members in turn, and the page tells what happened to each.
func TestMembersLeave(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 4)
	leader, err := c.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	id := func(i int) string { return fmt.Sprintf("node%d", (leader+i)%4) }
	cluster, timeline := page(c, (leader+1)%4, "cluster"), page(c, (leader+1)%4, "timeline")
	const incidents = "document.querySelector('.incidents')?.textContent"

	t.Run("a crashed member is drained", func(t *testing.T) {
		p := open(t, timeline)
		c.Kill((leader + 2) % 4)
		crash := "/" + id(2) + ` has been unreachable for ([2-9]|\d\d|1 min)/.test(` + incidents + ")"
		p.until("the crash is an incident", crash)
		p.click("Cluster")
		p.act("Drain", id(2))
		p.click("Timeline")
		p.sees(id(2) + " was drained")
		p.sees(id(2) + " is not responding")
		if p.eval(crash) != true {
			t.Errorf("after the drain, the incidents are %q", p.eval(incidents))
		}
		p.picture("drained after a crash")
	})
	ask(t, "DELETE", c.Endpoints()[leader]+"/cluster/"+id(2), "")

	t.Run("the leader is removed", func(t *testing.T) {
		p := open(t, cluster)
		p.act("Remove", id(0))
		p.click("Timeline")
		p.sees(id(0) + " stopped leading, because it was removed")
		p.until("the pause names its cause", "/The leader "+id(0)+" was removed, .*"+id(0)+" was removed from the cluster/.test("+incidents+")")
		p.lacks("failover")
		p.picture("removed leader")
	})

	t.Run("the page's node is removed", func(t *testing.T) {
		other, p := open(t, timeline), open(t, cluster)
		other.sees("via " + id(1))
		p.act("Remove", id(1))
		for _, p := range []*tab{p, other} {
			p.until("the verdict is the removal", "document.querySelector('h1').innerText === '"+id(1)+" was removed from the cluster'")
			p.until("it links to the remaining member", button(id(3)))
		}
		p.emulate(390, "light")
		p.picture("removed node")
	})
}

// A member that joins later does not date the election, even if it has the longest uptime.
func TestElectionPrecedesJoining(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1, short...)
	p := open(t, page(c, 0, "cluster"))
	const cell = "document.querySelector('[aria-labelledby=elections] tbody tr:last-child td:nth-child(3)')?.innerText"
	p.until("the election is listed", cell)
	elected := p.eval(cell).(string)
	p.until("a second has passed", "new Date().toLocaleTimeString('en-GB') !== "+quote(elected))
	addr := harness.Addr(t)
	joiner := startNode(t, slices.Concat(short, []string{
		"-id", "a", "-nonvoter", "-haddr", addr, "-raddr", harness.Addr(t), "-join", c.Endpoints()[0], filepath.Join(harness.Dir(t), "a"),
	})...)
	harness.Await(t, "the member to serve", func() error { return joiner.Says("keyval node a serves") })
	c.Kill(0)
	p = open(t, "http://"+addr+"/ui/#/cluster")
	p.until("the time is only a bound", cell+"?.startsWith('before ')")
	p.click("Timeline")
	p.sees("at this time or earlier")
	if err := c.Restart(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	p.click("Cluster")
	p.until("the leader's own record dates the election", cell+" === "+quote(elected))
	p.picture("late member")
}
