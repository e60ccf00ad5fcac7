package members

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/internal/outcome"
)

// A change is a request about one member.
type change struct {
	name     string
	given    []action
	request  action
	id, want string
}

const learnerID = 7

var changes = []change{
	{"join", nil, join("e", "e", 5), "e", "Voter at e, #5 at e"},
	{"join as a nonvoter", nil, join("e", "e", 5, asNonvoter), "e", "Nonvoter at e, #5 at e, nonvoting"},
	{"join as announced", []action{announceLearner(learnerID, "e")}, join("e", "e", 5), "e", "Nonvoter at e, #5 at e, nonvoting, http://e"},
	{"move", []action{kill("c")}, join("c", "x", 3), "c", "Voter at x, #3 at x"},
	{"move a nonvoter", []action{kill("d")}, join("d", "x", 4), "d", "Nonvoter at x, #4 at x, nonvoting"},
	{"demote", nil, setVoting("c", false), "c", "Nonvoter at c, #3 at c, nonvoting"},
	{"promote", nil, setVoting("d", true), "d", "Voter at d, #4 at d"},
	{"drain", nil, drain("c"), "c", "Voter at c, #3 at c, drained"},
	{"change the URLs of a joining node", []action{kill("e"), announceLearner(learnerID, "e"), join("e", "e", 5, noWait)}, setURL("e", "http://x"), "e", "Nonvoter at e, #5 at e, nonvoting, joining, http://x"},
	{"remove", []action{kill("c")}, remove("c"), "c", "absent"},
	{"remove a joining node", []action{kill("e"), join("e", "e", 5, noWait)}, remove("e"), "e", "absent"},
	{"remove an announced node", []action{kill("e"), announceLearner(learnerID, "e"), join("e", "e", 5, noWait)}, remove("e"), "e", "absent"},
	{"replace a voter with URLs", []action{kill("c")}, join("c", "x", 9, withURLs), "c", "Voter at x, #9 at x, http://x"},
	{"replace a nonvoter with URLs", []action{kill("d")}, join("d", "x", 9, withURLs), "d", "Nonvoter at x, #9 at x, nonvoting, http://x"},
	{"replace a voter", []action{kill("c")}, join("c", "x", 9), "c", "Voter at x, #9 at x"},
	{"replace a nonvoter", []action{kill("d")}, join("d", "x", 9), "d", "Nonvoter at x, #9 at x, nonvoting"},
	{"replace a promoted member", []action{setVoting("d", true), kill("d")}, join("d", "x", 9, asNonvoter), "d", "Voter at x, #9 at x"},
	{"replace a drained member", []action{drain("c"), kill("c")}, join("c", "x", 9), "c", "Voter at x, #9 at x, drained"},
	{"replace a drained member with URLs", []action{drain("c"), kill("c")}, join("c", "x", 9, withURLs), "c", "Voter at x, #9 at x, drained, http://x"},
	{"replace a replacement", []action{kill("d"), kill("x"), join("d", "x", 8, noWait)}, join("d", "y", 9), "d", "Nonvoter at y, #9 at y, nonvoting"},
}

// Each step of each change fails in turn, in each way. The error must be true, and a retry must give
// the result that the change has without a failure.
func TestFailureAtEachStep(t *testing.T) {
	for _, ch := range changes {
		t.Run(ch.name, func(t *testing.T) { ch.failEachStep(t, command.Version) })
	}
}

func (ch change) failEachStep(t *testing.T, version uint32) {
	for _, f := range []fault{{}, {commits: true}, {deposes: true}, {commits: true, deposes: true}} {
		for step, reached := 1, true; reached && !t.Failed(); step++ {
			synctest.Test(t, func(t *testing.T) {
				t.Logf("step %d fails: %+v", step, f)
				reached = ch.failStep(t, newCluster(t, version), step, f)
			})
		}
	}
}

// failStep reports whether the change has that many steps.
func (ch change) failStep(t *testing.T, c *fakeCluster, step int, f fault) (reached bool) {
	c.must(ch.given...)
	describe := func() string { return fmt.Sprint(c.describe(ch.id), c.mg.announcement(learnerID).GetPeerUrls()) }
	old, before := c.mg.record(ch.id), describe()
	c.failAt(step, f)
	err := ch.request(c)
	if reached = c.failAt(0, fault{}); reached != (err != nil) {
		t.Fatalf("got the error %v, and a step has failed: %t", err, reached)
	}
	if reached {
		if got := describe(); got != before && !errors.Is(err, outcome.ErrUnknown) {
			t.Errorf("the error %q means that nothing has changed:\n got %s\nwant %s", err, got, before)
		}
		if f.deposes {
			c.elect()
		}
		if err := ch.request(c); err != nil && !isRefusal(err, api.RefusedNotMember) { // a removal may be complete
			t.Errorf("the retry: %v", err)
		}
		c.mg.Reconcile(t.Context())
	}
	c.want(ch.id, ch.want)
	now := c.mg.record(ch.id)
	if left := c.state.Announcements(); len(left) > 0 && !now.GetJoining() {
		t.Errorf("got the announcements %v, want none", left)
	}
	if old == nil {
		return reached
	}
	if got, want := c.state.Removed(old.GetIncarnation()), now.GetIncarnation() != old.GetIncarnation(); got != want {
		t.Errorf("the old incarnation has a tombstone: got %t, want %t", got, want)
	}
	if now != nil && now.GetEtcdId() != old.GetEtcdId() {
		t.Errorf("got the id %x in etcd's API, want %x", now.GetEtcdId(), old.GetEtcdId())
	}
	return reached
}

func TestRemovalWhileAPromotionIsDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, command.Version)
		c.must(join("e", "e", 5, noWait))
		// Another change holds the lock until e has caught up, so that its removal and its promotion both wait.
		c.mg.lock(t.Context())
		time.AfterFunc(3*time.Second, c.mg.unlock)
		c.must(remove("e"))
		time.Sleep(time.Minute)
		c.want("e", "absent")
	})
}

// A readmitted node is not removed for the silence of its predecessor.
func TestReadmittedNodeGetsNewSilenceTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, command.Version)
		for _, incarnation := range []uint64{5, 6} {
			c.must(kill("e"), join("e", "e", incarnation, noWait))
			time.Sleep(reachTimeout * 3 / 4)
		}
		c.want("e", "Nonvoter at e, #6 at e, joining")
	})
}

func TestAnnouncementsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, command.Version)
		for i := range maxAnnouncements {
			c.must(announceLearner(0, fmt.Sprint("n", i)))
		}
		if err := announceLearner(0, "more")(c); !isRefusal(err, api.RefusedInvalid) {
			t.Errorf("got %v, want a refusal with the code %s", err, api.RefusedInvalid)
		}
	})
}

func TestErrorOfPartialChange(t *testing.T) {
	refusal := &Refusal{Code: api.RefusedUnreachable, Detail: "no answer"}
	for _, tt := range []struct {
		err     error
		unknown bool
	}{
		{nil, false},
		{refusal, false},
		{errDeposed, true},
		{outcome.ErrBusy, true},
		{outcome.ErrUnknown, true},
	} {
		got := unknownOnceBegun(tt.err)
		if errors.Is(got, outcome.ErrUnknown) != tt.unknown || errors.Is(got, errDeposed) {
			t.Errorf("%v became %v", tt.err, got)
		}
	}
}
