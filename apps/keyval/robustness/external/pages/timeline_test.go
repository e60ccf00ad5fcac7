//go:build long

package pages

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// drag drags the mouse along the time axis, whose ends are 0 and 1.
func (p *tab) drag(from, to float64) {
	p.Helper()
	p.until("the charts are shown", "document.querySelector('.brush')?.checkVisibility()")
	box := p.eval("document.querySelector('.brush').getBoundingClientRect().toJSON()").(map[string]any)
	for _, step := range []struct {
		kind input.DispatchMouseEventType
		at   float64
	}{{"mousePressed", from}, {"mouseMoved", to}, {"mouseReleased", to}} {
		call(p, input.DispatchMouseEvent, input.DispatchMouseEventParams{
			Type: step.kind, Button: "left", ClickCount: 1, X: box["x"].(float64) + step.at*box["width"].(float64), Y: box["y"].(float64) + 10,
		})
	}
}

// confirm submits the dialog once it allows that.
func (p *tab) confirm() {
	p.Helper()
	p.until("the dialog can be submitted", "document.querySelector('dialog [type=submit]:enabled')")
	p.eval("document.querySelector('dialog [type=submit]').click()")
}

// firstChange is the text of the first changed key in the timeline.
const firstChange = "(document.querySelector('.changes .groups > li')?.innerText ?? '')"

// A user opens the page after an outage, finds the setting that changed before it among busy keys, and
// reverts it.
func TestIncident(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 3)
	leader, err := c.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	survivor, other := (leader+1)%3, (leader+2)%3
	node := c.Endpoints()[survivor]
	ask(t, "PUT", node+"/key/config/db/pool", "40")
	ask(t, "PUT", node+"/key/config/db/pool", "400", "Keyval-Message", "raise <i>pool</i> size")
	for round := range 25 { // more changes than the page reads
		var keys []string
		for i := range 1000 {
			keys = append(keys, fmt.Sprintf(`"status/%d":"%d"`, i, round))
		}
		ask(t, "POST", node+"/key", "{"+strings.Join(keys, ",")+"}")
	}
	c.Kill(leader)
	c.Kill(other)
	eventually(t, "a write is refused", func() bool {
		status, _ := askOnce(t, "PUT", node+"/key/order", "1")
		return status == http.StatusServiceUnavailable
	})

	p := open(t, node)
	p.emulate(1280, "light")
	p.sees(fmt.Sprintf("Writes have been unavailable on node%d for", survivor))
	p.sees(fmt.Sprintf("node%d cannot reach any other member", survivor))
	p.sees(fmt.Sprintf("The records of node%d are missing", leader))
	p.sees("raise <i>pool</i> size")
	p.picture("timeline without a quorum")
	p.until("the writes of the dead leader are unknown", `/no data\s+\d+ rejected attempts[^]*Latency[^]*no data\s+Lag/.test(document.querySelector('.tracks').innerText)`)
	for _, i := range []int{leader, other} {
		if err := c.Restart(t.Context(), i); err != nil {
			t.Fatal(err)
		}
	}

	do(p, chromedp.Reload())
	const incident = "(document.querySelector('.incident')?.innerText ?? '')"
	p.until("the incident tells what happened, to which member, and what clients noticed", fmt.Sprintf(
		`[/Writes were unavailable for \d/, /\d\d:\d\d:\d\d/, /the leader node%[1]d|node%[1]d \(the leader\)/, /\d+ write attempts? w\w+ rejected/].every((r) => r.test(%[2]s))`, leader, incident))
	p.click("What changed?")
	p.sees("Clear selection")
	p.until("the charts zoom in", "/range=\\d+[sm]&end=/.test(location.hash) && !location.hash.includes('range=15m')")
	p.until("the setting comes first, with its diff", `/^config.db.pool[^]*raise <i>pool<.i> size[^]*- 40\n[^]*\+ 400/.test(`+firstChange+")")
	p.until("the busy keys take one line", "document.querySelectorAll('[data-key=busy] > li').length === 1")
	p.checkAccess("an incident")
	p.picture("incident")
	p.emulate(390, "light")
	p.click("What changed?")
	p.until("a phone shows the change", "document.querySelector('.changes .diff')?.getBoundingClientRect().bottom < innerHeight")
	p.picture("incident on a phone")
	p.emulate(1280, "light")

	p.click("Revert")
	p.sees("This writes 1 key.")
	p.checkAccess("a dry run")
	if got := value(t, node, "config/db/pool"); got != "400" {
		t.Errorf("after the dry run the value is %q, want 400", got)
	}
	p.enter("dialog [name=message]", "too many connections")
	p.confirm()
	p.sees("Reverted 1 key")
	p.until("the change is marked", "[...document.querySelectorAll('.change .badge')].some((b) => b.innerText === 'Reverted') || (document.querySelector('.groups > li > [aria-expanded=false]')?.click(), false)")
	p.click("config/db/pool")
	p.until("the old value is back", "document.querySelector('.content')?.innerText === '40'")
	p.sees("too many connections")
}

// The first visit fits the charts to the uptime, explains them, and offers a next step.
func TestFirstVisit(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	p := open(t, page(c, 0, "timeline"))
	p.emulate(1280, "light")
	call(p, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Kolkata"})
	for _, text := range []string{"Times in UTC+05:30", "keyval put greeting hello", "Planned stop", "node0 became the leader"} {
		p.sees(text)
	}
	p.lacks("Latency")
	p.until("the axis fits the uptime", `/\d\d:\d\d:\d\d/.test(document.querySelector('.axis').textContent)`)
	p.checkAccess("the first visit")
	p.picture("first visit")

	ask(t, "PUT", c.Endpoints()[0]+"/key/greeting", "hello")
	p.sees("Latency")
	p.lacks("keyval put")
	p.lacks("Lag")
	box := p.eval("document.querySelector('.brush').getBoundingClientRect().toJSON()").(map[string]any)
	eventually(t, "the values are next to the pointer", func() bool { // at first, it may point at a time before the first step
		for _, left := range []float64{21, 20} {
			call(p, input.DispatchMouseEvent, input.DispatchMouseEventParams{Type: "mouseMoved", X: box["right"].(float64) - left, Y: box["y"].(float64) + 10})
		}
		return p.eval(`/Memory: .* on node0/.test(document.querySelector('.tooltip').innerText)`) == true
	})
	p.picture("tooltip")
}

// Restarting a drained member is maintenance, both while it is down and afterwards.
func TestDrainedRestartIsNoIncident(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 3)
	leader, err := c.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	drained := (leader + 1) % 3
	id := fmt.Sprintf("node%d", drained)
	ask(t, "PATCH", c.Endpoints()[leader]+"/cluster/"+id, `{"drained":true}`)
	p := open(t, page(c, leader, "timeline?range=3m"))
	p.emulate(1280, "light")
	p.sees("All 3 members are healthy")
	p.click("Cluster")
	card := "document.querySelector('[data-key=" + id + "]')?.innerText"
	p.until("a drained member cannot be made the leader", "/Drained/.test("+card+") && !/Make leader/.test("+card+")")
	p.eval("history.back()")
	c.Stop(drained)
	p.sees(id + " became unreachable")
	p.until("the stop is drawn", "document.querySelector('.tracks .planned')")
	p.lacks(id + " has been")
	ask(t, "PUT", c.Endpoints()[leader]+"/key/missed", "1")
	p.until("the lag is not the leader's", `/\d+ entr\w+\s+on the slowest member/.test(document.querySelector('.tracks').innerText)`)
	p.picture("lag")
	if err := c.Restart(t.Context(), drained); err != nil {
		t.Fatal(err)
	}
	p.sees(id + " stopped")
	p.sees(id + " is reachable again")
	p.lacks(id + " was down")
	p.picture("drained restart")

	// The member's own record of the stop is unavailable while it is down again.
	ask(t, "PATCH", c.Endpoints()[leader]+"/cluster/"+id, `{"drained":false}`)
	p.sees(id + " is no longer drained")
	c.Kill(drained)
	p.sees("The records of " + id + " are missing")
	p.until("the crash is an incident", "document.querySelector('.incidents')?.textContent.includes('"+id+" has been')")
	p.lacks(id + " was unreachable")
}

// Without a member's own record, an absence is planned if the member was drained when it began.
func TestAbsencesOfDrainedMember(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	p := open(t, page(start(t, 1), 0, "timeline"))
	for _, tt := range []struct {
		events           string
		drained, planned bool
	}{
		{"silent back", false, false},
		{"silent back", true, true},
		{"silent back undrain", false, true},
		{"silent back drain", true, false},
		{"silent drain", true, false},
		{"drain silent", true, true},
		{"silent drain undrain back", false, false},
		{"silent removed", false, false},
		{"drain silent removed", false, true},
		{"drain removed silent back", false, false},
		{"drain undrain silent back", false, false},
		{"drain silent undrain", false, false},
	} {
		got := p.eval(fmt.Sprintf(`import('./incidents.js').then(({ absences }) => {
			const at = (minutes) => new Date(1e12 + 60_000 * minutes).toISOString()
			const changes = { drain: { subject: 'drained', new: 'on' }, undrain: { subject: 'drained', new: 'off' } }
			const events = %q.split(' ').map((e, i) => ({ at: at(i), node: 'a', kind: 'member_' + (changes[e] ? 'changed' : e), message: '', ...changes[e] }))
			return absences({ at: at(9), outages: [], events, members: [{ id: 'a', error: 'no answer' }] }, { now: %t ? ['a'] : [], events })[0].planned
		})`, tt.events, tt.drained))
		if got != tt.planned {
			t.Errorf("%s, drained now %t: got planned %v, want %t", tt.events, tt.drained, got, tt.planned)
		}
	}
}

func TestRefusedJoinIsNoAbsence(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	p := open(t, page(start(t, 1), 0, "timeline"))
	for kinds, want := range map[string]float64{
		"node_started node_stopped node_started member_joined":                0,
		"node_started member_joined node_stopped node_started":                1,
		"node_started node_stopped member_removed node_started member_joined": 1,
	} {
		got := p.eval(fmt.Sprintf(`import('./incidents.js').then(({ absences }) => {
			const at = (seconds) => new Date(1000 * seconds).toISOString()
			const events = %q.split(' ').map((kind, i) => ({ at: at(i), kind, node: 'a', severity: 'critical', seen_by: ['a'] }))
			return absences({ at: at(90), outages: [], events, members: [{ id: 'a' }] }).length
		})`, kinds))
		if got != want {
			t.Errorf("%s: got %v absences, want %v", kinds, got, want)
		}
	}
}

func TestPastDowntimeIsNotShownAsPresent(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 3)
	p := open(t, page(c, 0, "timeline"))
	p.emulate(1280, "light")
	p.sees("All 3 members are healthy")
	const readout = `document.querySelector('[data-key="member node2"] .readout')`
	c.Kill(2)
	p.until("the member is down", readout+"?.querySelector('.trouble')?.innerText === 'down'")
	if err := c.Restart(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	p.until("it was down", readout+".innerText.startsWith('was down for ') && !document.querySelector('.lane .trouble')")
	p.picture("past downtime")
}

// No record tells of a member's return if those who missed it have restarted, or after a recovery.
func TestAbsenceEndsWithoutRecordOfReturn(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	p := open(t, page(start(t, 1), 0, "timeline"))
	for between, want := range map[string]string{
		"20, 'member_joined', 'a'":  "0-20 60-90",
		"58, 'leader_elected', 'a'": "0-58 60-90",
		"58, 'leader_elected', 'b'": "0-90", // the new leader misses it too
	} {
		got := p.eval(fmt.Sprintf(`import('./incidents.js').then(({ absences }) => {
			const at = (seconds) => new Date(1000 * seconds).toISOString()
			const events = [[0, 'member_silent', 'a'], [%s], [60, 'member_silent', 'a']].map(([s, kind, node]) => ({ at: at(s), kind, node, seen_by: ['b'] }))
			return absences({ at: at(90), outages: [], events, members: [{ id: 'a', error: 'no answer' }] }).map((a) => a.from / 1000 + '-' + a.to / 1000).join(' ')
		})`, between))
		if got != want {
			t.Errorf("with %s: got absences in the seconds %q, want %q", between, got, want)
		}
	}
}

func TestEventNamesAuthor(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	p := open(t, page(start(t, 1), 0, "timeline"))
	got := p.eval(`import('./incidents.js').then(({ eventText }) => eventText({ message: 'a sent a backup', user: 'backup' }))`)
	if want := "a sent a backup, by backup"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The length of an outage decides how alarming it looks, and is written as in the node's texts. The text
// of an incident accounts for all the writes in its title.
func TestOutageGrades(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	p := open(t, page(start(t, 1), 0, "timeline"))
	for seconds, want := range map[float64]string{1.5: "warn: A failover took 1.5 s", 114: "bad: Writes were unavailable for 1 min 54 s"} {
		got := p.eval(fmt.Sprintf(`import('./incidents.js').then(({ recentIncidents }) => {
			const at = (seconds) => new Date(1e12 + 1000 * seconds).toISOString()
			const outages = [{ since: at(0), until: at(%v), nodes: ['a'], message: '' }]
			const [{ grade, title }] = recentIncidents(undefined, { at: at(200), outages, events: [], members: [{ id: 'a' }, { id: 'b' }, { id: 'c' }] }, { now: [], events: [] })
			return grade + ': ' + title
		})`, seconds))
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}

	got := p.eval(`import('./incidents.js').then(({ recentIncidents }) => {
		const at = new Date().toISOString()
		const events = ['a', 'b'].map((node) => ({ at, kind: 'writes_refused', node, count: 2, message: node + ' rejected 2 writes' }))
		const [{ title, text }] = recentIncidents(undefined, { at, outages: [], events, members: [] }, { now: [], events: [] })
		return title + ': ' + text
	})`)
	if want := "4 write attempts were rejected: a rejected 2 writes. b rejected 2 writes."; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A requested stop of all members comes after crashes, although it is longer and newer.
func TestIncidentOrder(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	p := open(t, page(start(t, 1), 0, "timeline"))
	for last, want := range map[string]string{
		"110, 'node_stopped', 'b', 'note'": "a was down, a was paused, The cluster was stopped on request",
		"150, 'node_stopped', 'b', 'note'": "Writes were unavailable, a was down, a was paused",
		"110, 'node_crashed', 'b'":         "Writes were unavailable, a was down, a was paused",
	} {
		got := p.eval(fmt.Sprintf(`import('./incidents.js').then(({ incidentList, recentIncidents }) => {
			const at = (seconds) => new Date(1e12 + 1000 * seconds).toISOString()
			const events = [[0, 'node_crashed', 'a'], [9, 'node_started', 'a'], [50, 'node_paused', 'a'], [59, 'member_back', 'a'],
				[109, 'node_stopped', 'a', 'note'], [%s], [190, 'node_started', 'a'], [190, 'node_started', 'b'],
			].map(([s, kind, node, severity]) => ({ at: at(s), kind, node, severity, message: '' }))
			const outages = [{ since: at(109), until: at(191), nodes: ['a', 'b'], message: '' }]
			const all = recentIncidents(undefined, { at: at(200), outages, events, members: [{ id: 'a' }, { id: 'b' }] }, { now: [], events: [] })
			return [...incidentList(all, () => '', () => {}).querySelectorAll('strong')].map((e) => e.textContent.split(' for ')[0]).join(', ')
		})`, last))
		if got != want {
			t.Errorf("with %s: got %q, want %q", last, got, want)
		}
	}
}

// A setting stays visible among the other keys of an import, unless it changes at a program's rate.
func TestEditedKeyIsNotBusy(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	p := open(t, page(start(t, 1), 0, "timeline"))
	for _, tt := range []struct {
		changes, secondsApart int
		message               string
		busy                  bool
	}{
		{8, 1, "", false}, {40, 1, "", true}, {40, 3600, "", false}, {40, 1, "why", false}, {400, 1, "why", true},
	} {
		got := p.eval(fmt.Sprintf(`import('./history.js').then(({ groupChanges }) => {
			const changes = (length) => Array.from({ length }, (_, i) => ({ revision: length - i, at: 1e12 - 1000 * %d * i, message: %q, after: {} }))
			const byKey = new Map(Array.from({ length: 30 }, (_, i) => ['shop/' + i, changes(1)])).set('shop/pool', changes(%d))
			return groupChanges({ byKey, cut: new Set(), unread: [] }, '').find((g) => g.name === 'shop/pool')?.busy
		})`, tt.secondsApart, tt.message, tt.changes))
		if got != tt.busy {
			t.Errorf("%+v: got busy %v", tt, got)
		}
	}
}

// An incident says nothing about members whose records cannot be read.
func TestIncidentWithoutRecords(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	p := open(t, page(start(t, 1), 0, "timeline"))
	for problem, want := range map[string]string{
		"":          "a crashed. The cluster kept a leader. The other members rejected no writes.",
		"no answer": "a crashed. Not all members answer, so the effect is unknown.",
	} {
		got := p.eval(fmt.Sprintf(`import('./incidents.js').then(({ recentIncidents }) => {
			const at = new Date().toISOString()
			const events = [{ at, until: at, kind: 'node_crashed', node: 'a', message: 'a crashed' }]
			return recentIncidents(undefined, { at, outages: [], events, members: [{ id: 'a' }, { id: 'b' }, { id: 'c', error: %q }] }, { now: [], events: [] })[0].text
		})`, problem))
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A follower that is cut off finds all others unreachable, but only it was away.
func TestAbsencesInPartition(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	p := open(t, page(start(t, 1), 0, "timeline"))
	got := p.eval(`import('./incidents.js').then(({ absences }) => {
		const at = (seconds) => new Date(1e12 + 1000 * seconds).toISOString()
		const all = (kind, seconds) => ['ab', 'ba', 'ca'].map(([node, by]) => ({ at: at(seconds), kind, node, seen_by: [by] }))
		const lost = { at: at(0), until: at(60), kind: 'leader_lost', node: 'b', seen_by: ['a'] }
		const events = [lost, ...all('member_silent', 3), ...all('member_back', 60)]
		return absences({ at: at(200), outages: [], events, members: [] }).map((a) => a.node).join()
	})`)
	if got != "a" {
		t.Errorf("got absences of %q, want only one of a", got)
	}
}

// A revert of a prefix changes nothing if a key has changed since the dry run.
func TestRevertPrefix(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	ask(t, "POST", node+"/key", `{"app/changed":"old","app/deleted":"old","other":"old"}`)
	p := open(t, page(c, 0, "timeline"))
	p.sees("app/deleted")
	from := p.eval("new Date().toISOString()").(string)
	p.eval("location.hash = '#/timeline?from=" + from + "&to=' + new Date(Date.now() + 600_000).toISOString()")
	p.sees("No keys changed in this time.")
	ask(t, "POST", node+"/key", `{"app/changed":"new","app/created":"new","other":"new"}`)
	ask(t, "DELETE", node+"/key/app/deleted", "")
	p.enter(".changes input", "app/")
	p.until("the deletion is listed", `/^app.deleted\s+deleted/.test(`+firstChange+")")
	p.click("Revert all")
	p.sees("This writes 2 keys and deletes 1 key.")

	ask(t, "PUT", node+"/key/app/changed", "newer")
	p.confirm()
	p.until("the conflict lists the key", "document.querySelector('dialog .problem li')?.innerText === 'app/changed'")
	p.sees("- newer")
	p.picture("revert conflict")
	if got := value(t, node, "app/changed"); got != "newer" {
		t.Errorf("after the conflict the value is %q, want newer", got)
	}
	p.confirm() // only repeats the question
	p.until("the dialog is idle", "document.querySelector('dialog [type=submit]:enabled')")
	p.click("Revert anyway")
	p.sees("Reverted 3 keys")
	if status, _ := askOnce(t, "GET", node+"/key/app/created", ""); status != http.StatusNotFound {
		t.Errorf("the created key: got %d, want 404", status)
	}
	for key, want := range map[string]string{"app/changed": "old", "app/deleted": "old", "other": "new"} {
		if got := value(t, node, key); got != want {
			t.Errorf("%s: got %q, want %q", key, got, want)
		}
	}
}

// An import is undone, while a later change under its prefix stays.
func TestRevertRevision(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	importFile := func(text string) {
		t.Helper()
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "shop.yaml"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := command(dir, harness.Program(t), "import", "-endpoints", node, "-prefix", "shop/", "shop.yaml"); err != nil {
			t.Fatal(err)
		}
	}
	importFile("db: {host: db1, port: 5432}")
	importFile("db: {host: db2, port: 6432, tls: no}")
	ask(t, "PUT", node+"/key/shop/checkout", "off")
	p := open(t, page(c, 0, "timeline"))
	p.sees("Revision 2 changed 3 keys at once")
	p.picture("keys of a revision")
	p.click("Revert together")
	p.sees("This writes 2 keys and deletes 1 key.")
	p.confirm()
	p.sees("Reverted 3 keys of revision 2 in revision 4.")
	if status, _ := askOnce(t, "GET", node+"/key/shop/db/tls", ""); status != http.StatusNotFound {
		t.Errorf("the created key: got %d, want 404", status)
	}
	for key, want := range map[string]string{"shop/db/host": "db1", "shop/db/port": "5432", "shop/checkout": "off"} {
		if got := value(t, node, key); got != want {
			t.Errorf("%s: got %q, want %q", key, got, want)
		}
	}

	// One of the revision's own keys changes after the preview.
	p.sees("Revision 4 changed 3 keys at once")
	p.click("Revert together")
	p.sees("This writes 3 keys.")
	ask(t, "PUT", node+"/key/shop/db/port", "7432")
	p.confirm()
	p.sees("shop/db/port in revision 5")
	if got := value(t, node, "shop/db/host"); got != "db1" {
		t.Errorf("after the conflict the host is %q, want db1", got)
	}

	// Only contents count.
	ask(t, "PUT", node+"/key/shop/db/port", "5432")
	p = open(t, page(c, 0, "timeline"))
	p.sees("Revision 4 changed 3 keys at once")
	p.click("Revert together")
	p.sees("This writes 3 keys.")
	p.confirm()
	p.sees("Reverted 3 keys of revision 4 in revision 7.")
}

// The heading of a revision accounts for all its keys, wherever they are listed.
func TestRevisionShowsAllItsKeys(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	write := func(folder string, n int, others ...string) {
		t.Helper()
		for i := range n {
			others = append(others, fmt.Sprintf("%s/%02d", folder, i))
		}
		ask(t, "POST", node+"/key", `{"`+strings.Join(others, `":"v","`)+`":"v"}`)
	}
	write("shop", 30, "motd", "zone")
	p := open(t, page(c, 0, "timeline"))
	p.emulate(1280, "light")
	const below = "[...document.querySelectorAll('.groups > .together')].map((li) => li.innerText).join()"
	p.sees("Revision 1 changed 32 keys at once")
	p.until("the folder is below the heading", below+".includes('30 changes of 30 keys')")

	write("", 0, "motd")
	p.until("the key with a later change is named", "/and 1 more key:\\s+motd/.test("+below+")")
	p.click("1 earlier change")
	p.sees("one of 32 keys in revision 1")

	write("shop", 25)
	p.sees("Revision 3 changed 25 keys at once")
	p.until("a folder with keys of two revisions is below neither", "/25 keys:\\s+shop.00/.test("+below+") && !"+below+".includes('55 changes')")
	p.sees("and 31 more keys:")
	p.checkAccess("the keys of a revision")
	p.picture("many keys of a revision")
}

func restore(t *testing.T, node, backup string) {
	t.Helper()
	ask(t, "PUT", node+"/restore/1?offset=0", backup)
	ask(t, "POST", node+"/restore/1", fmt.Sprintf(`{"size":%d}`, len(backup)))
}

// The list of changes shows a restore.
func TestRestoreIsListed(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	node := c.Endpoints()[0]
	ask(t, "PUT", node+"/key/app/k", "old")
	_, backup := askOnce(t, "GET", node+"/backup", "")
	restore(t, node, backup)
	open(t, page(c, 0, "timeline")).sees("a restore or recovery continued from the keys of")
}

// The mouse and the keyboard select a time, and the address holds it.
func TestSelection(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := start(t, 1)
	ask(t, "PUT", c.Endpoints()[0]+"/key/motd", "hello")
	const quarter = `/3 min 4\d s selected/.test(document.body.innerText)`
	p := open(t, page(c, 0, "timeline?range=nonsense&from=1&to=%ff&end=2026-99"))
	p.sees("motd")
	p.click("15 min")
	p.until("the period is longer", button("15 min")+".ariaPressed === 'true'")
	p.drag(0.25, 0.5)
	p.until("a quarter is selected", quarter)
	p.sees("This time is before the history begins.")
	do(p, chromedp.Reload())
	p.until("the selection is kept", quarter)
	p.drag(0.5, 0.5)
	p.until("a click selects a moment", `/ \d+ s selected/.test(' ' + document.querySelector('.selected .muted').innerText)`)

	p.click("Zoom in")
	p.until("the period has left the present", "location.hash.includes('end=') && !"+button("Now")+".disabled")
	p.click("Now")
	p.until("the period is back at the present", "!location.hash.includes('end=')")
	p.click("15 min") // the node may have started before the zoomed period
	p.sees("motd")
	const showsStart = "document.querySelector('.events')?.innerText.includes('node0 started')"
	p.until("the events are loaded", showsStart)
	p.eval("document.querySelector('.brush').focus()")
	p.press("Home", 36)
	p.sees("Clear selection")
	p.until("a time without events is selected", "!"+showsStart)
	p.press("PageDown", 34)
	p.until("the next event is selected", showsStart)
	p.press("Escape", 27)
	p.sees("the whole period")
}
