package members

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/command"
)

// abandon begins to replace the nonvoter d with a node at x, which never responds.
func abandon(meanwhile ...action) action {
	return func(c *fakeCluster) error {
		c.must(kill("d"), kill("x"), join("d", "x", 8, noWait))
		c.must(meanwhile...)
		time.Sleep(2 * reachTimeout)
		c.want("d", "absent")
		return nil
	}
}

func electAfter(d time.Duration) action {
	return func(c *fakeCluster) error {
		c.stop()
		time.Sleep(d)
		c.elect()
		return nil
	}
}

func TestRoleAfterAbandonedReplacement(t *testing.T) {
	const voter, nonvoter = "Voter at y, #9 at y", "Nonvoter at y, #9 at y, nonvoting"
	for _, tc := range []struct {
		name  string
		given []action
		want  string
	}{
		{"kept", []action{abandon(), electAfter(unlistedTimeout - time.Minute)}, nonvoter},
		{"changed while joining", []action{abandon(setVoting("d", true), drain("d"))}, voter + ", drained"},
		{"listed", []action{drain("d"), abandon(setURL("d", "http://y")), electAfter(unlistedTimeout)}, nonvoter + ", drained, http://y"},
		{"expired", []action{abandon(), electAfter(unlistedTimeout)}, voter},
		{"removed", []action{abandon(), remove("d")}, voter},
		{"removed while joining", []action{abandon(remove("d"))}, voter},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, command.Version)
				c.must(tc.given...)
				c.must(join("e", "e", 5), join("d", "y", 9))
				c.want("d", tc.want)
				c.want("e", "Voter at e, #5 at e")
			})
		})
	}
}

// The role in the record is newer than that in the announcement.
func TestSecondReplacementInheritsChangedRole(t *testing.T) {
	change{
		given:   []action{kill("c"), kill("x"), join("c", "x", 8, withURLs, noWait), setVoting("c", false), setURL("c", "http://y")},
		request: join("c", "y", 9, withURLs),
		id:      "c", want: "Nonvoter at y, #9 at y, nonvoting, http://y",
	}.failEachStep(t, command.Version)
}

// The role of a member is announced while it is being replaced, with or without peer URLs.
func TestReplacementIsAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, command.Version)
		c.must(abandon())
		if got := c.state.Announcements(); len(got) != 1 {
			t.Errorf("got the announcements %v, want one", got)
		}
	})
	change{
		given:   []action{kill("d")},
		request: join("d", "x", 9, withURLs),
		id:      "d", want: "Nonvoter at x, #9 at x, nonvoting, http://x",
	}.failEachStep(t, command.Version)
}
