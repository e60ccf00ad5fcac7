//go:build long

package pages

import (
	"fmt"
	"strings"
	"testing"
)

// Each change to the cluster asks for confirmation.
func TestMaintenance(t *testing.T) {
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
