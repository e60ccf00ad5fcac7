package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/setting"
)

// versionNode is a member of a cluster that uses a given format version. It accepts every command, so a
// refusal is the handler's own.
type versionNode struct {
	stateNode
	version uint32
}

func (n versionNode) MinVersion() uint32   { return n.version }
func (n versionNode) Oldest() uint64       { return n.state.Oldest() }
func (n versionNode) HiddenBefore() uint64 { return n.state.HiddenBefore() }

type versionFollower struct{ versionNode }

func (versionFollower) Leader() (node.Peer, bool) { return node.Peer{ID: "another"}, true }

type leaderlessNode struct{ versionNode }

func (leaderlessNode) Leader() (node.Peer, bool) { return node.Peer{}, false }

// A node that was restarted without a quorum has not applied the entries that raised the version.
func TestNoLeaderIsNotAnOlderRelease(t *testing.T) {
	h := New(leaderlessNode{versionNode{newStateNode(), 1}}, Options{})
	defer h.Close()
	run(t, h, []step{
		{"PUT", "/key/a", "Keyval-Message: why", "1", 503, codeNoLeader, ""},
		{"POST", "/revert?key=a", "", `{"to_revision":0}`, 503, codeNoLeader, ""},
		{"DELETE", "/quotas?prefix=a", "", "", 503, codeNoLeader, ""},
	})
}

func TestSettingsNeedTheirVersion(t *testing.T) {
	for version := uint32(1); version <= command.Version; version++ {
		n := versionNode{newStateNode(), version}
		leader, follower := New(n, Options{}), New(versionFollower{n}, Options{})
		for _, s := range setting.All() {
			want := version >= s.Version || s.Version < api.HistoryVersion
			field := fmt.Sprintf("%q:%d", s.Name, s.Max)
			if got := call(follower, "PATCH", "/settings", "{"+field+"}").Body.String(); strings.Contains(got, codeUpgradeFirst) == want {
				t.Errorf("version %d: %s gave %s, want it forwarded: %t", version, field, got, want)
			}
			if got := call(leader, "PATCH", "/settings", "{"+field+"}").Body.String(); strings.Contains(got, field) != want {
				t.Errorf("version %d: got %s, want %s listed: %t", version, got, field, want)
			}
		}
		leader.Close()
		follower.Close()
	}
}

func TestRoutesNeedTheirVersion(t *testing.T) {
	for _, test := range []struct {
		since              uint32
		method, path, body string
	}{
		{9, "PUT", "/quotas?prefix=a", `{"max_keys":1}`},
		{10, "POST", "/archives", `{"name":"a","keep_seconds":1}`},
	} {
		for version, want := range map[uint32]int{test.since - 1: 503, test.since: 200} {
			h := New(versionNode{newStateNode(), version}, Options{})
			if w := call(h, test.method, test.path, test.body); w.Code != want {
				t.Errorf("version %d: %s gave %d %s, want %d", version, test.path, w.Code, w.Body, want)
			}
			h.Close()
		}
	}
}
