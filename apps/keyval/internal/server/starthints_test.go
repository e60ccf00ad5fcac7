package server

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/server/rejoin"
	"github.com/forkbikash/keyval/core/node"
)

func TestNeededVoters(t *testing.T) {
	for _, tt := range []struct{ self, voters, want string }{
		{"a", "", ""},
		{"a", "a", ""},
		{"a", "a b", "b"},
		{"a", "c a b", "b or c"},
		{"a", "a b c d e", "2 of b, c, d, e"},
		{"spare", "a", "a"},
		{"spare", "a b c", "2 of a, b, c"},
	} {
		members := []node.Member{{ID: "spare", Role: node.RoleNonvoter}}
		for id := range strings.FieldsSeq(tt.voters) {
			members = append(members, node.Member{ID: id, Role: node.RoleVoter})
		}
		if got := neededVoters(tt.self, members); got != tt.want {
			t.Errorf("%s with the voters %q: got %q, want %q", tt.self, tt.voters, got, tt.want)
		}
	}
}

func TestWarnsOfForgottenAddresses(t *testing.T) {
	own := rejoin.Record{ListenHTTP: "localhost:11001", ListenRaft: "localhost:12001"}
	for _, tt := range []struct {
		name             string
		last             rejoin.Record
		http, raft, want string
	}{
		{"both forgotten", own, defaultHTTPAddr, defaultRaftAddr, `"-haddr localhost:11001 -raddr localhost:12001"`},
		{"one forgotten", own, own.ListenHTTP, defaultRaftAddr, `"-raddr localhost:12001"`},
		{"moved on purpose", own, "localhost:11005", "localhost:12005", ""},
		{"always the defaults", rejoin.Record{ListenHTTP: defaultHTTPAddr, ListenRaft: defaultRaftAddr}, defaultHTTPAddr, defaultRaftAddr, ""},
		{"last run by an older release", rejoin.Record{}, defaultHTTPAddr, defaultRaftAddr, ""},
	} {
		var logs strings.Builder
		s := &server{cfg: Config{Dir: t.TempDir(), HTTPAddr: tt.http, RaftAddr: tt.raft}, log: slog.New(slog.NewTextHandler(&logs, nil))}
		if err := tt.last.Write(s.cfg.Dir); err != nil {
			t.Fatal(err)
		}
		err := s.warnOfForgottenAddrs(t.Context())
		if _, got, _ := strings.Cut(strings.TrimSpace(logs.String()), "flags="); got != tt.want || err != nil {
			t.Errorf("%s: got %s, %v, want %s", tt.name, got, err, tt.want)
		}
	}
}
