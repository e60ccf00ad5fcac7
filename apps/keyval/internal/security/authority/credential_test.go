package authority

import (
	"errors"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/transport/nodecert"
)

func stateAfter(t *testing.T, commands ...*pb.Command) *fsm.State {
	t.Helper()
	s := fsm.New()
	for i, r := range s.ApplyEntry(fsm.Entry{Index: 1, Term: 1, Version: command.Version, Commands: commands}, nil) {
		if r.Err != nil {
			t.Fatalf("%v: %v", commands[i], r.Err)
		}
	}
	return s
}

func TestStanding(t *testing.T) {
	const owner, live, expired, revoked, future = 1, 2, 3, 4, 5
	now := time.Now()
	key := func(authority, hash string) *pb.MemberKey {
		return &pb.MemberKey{Authority: authority, Hash: []byte(hash)}
	}
	token := func(ends time.Time) *pb.Command {
		return command.AddToken(&pb.Token{User: owner, Kind: pb.Token_KIND_JOIN, SecretHash: []byte{1}, EndsMs: ends.UnixMilli()})
	}
	history := []*pb.Command{
		command.SetMember(&pb.Member{Id: "a", Incarnation: 1, CommandVersion: command.Version, Key: key("old", "a")}),
		command.SetMember(&pb.Member{Id: "b", Incarnation: 2, CommandVersion: command.Version, Joining: true}),
		command.RemoveMember("c", 3, true),
		command.AddUser(&pb.User{Name: "root", Roles: []string{access.Root}}),
		token(now.Add(time.Hour)), token(now), token(now.Add(time.Hour)), command.RevokeTokens(revoked),
	}
	state := stateAfter(t, history...)
	a, b, c, d := nodecert.Node{ID: "a", Incarnation: 1}, nodecert.Node{ID: "b", Incarnation: 2}, nodecert.Node{ID: "c", Incarnation: 3}, nodecert.Node{ID: "d", Incarnation: 4}
	for name, tt := range map[string]struct {
		Credential
		want    Standing
		wantErr error
	}{
		"a member":                      {Credential{a, Origin{}, key("old", "a")}, Member, nil},
		"a member with another key":     {Credential{a, Origin{}, key("old", "x")}, Ended, ErrOtherKey},
		"a member during a rotation":    {Credential{a, Origin{}, key("new", "x")}, Member, nil},
		"another incarnation":           {Credential{nodecert.Node{ID: "a", Incarnation: 9}, Origin{}, key("old", "a")}, Unknown, nil},
		"admitted, token revoked since": {Credential{b, Origin{Token: revoked}, key("old", "b")}, Admitted, nil},
		"joined, token revoked since":   {Credential{a, Origin{Token: revoked}, key("old", "a")}, Member, nil},
		"removed":                       {Credential{c, Origin{}, key("old", "c")}, Ended, ErrRemoved},
		"removed, with a valid token":   {Credential{c, Origin{Token: live}, key("old", "c")}, Ended, ErrRemoved},
		"a valid token":                 {Credential{d, Origin{Token: live}, key("old", "d")}, Invited, nil},
		"an expired token":              {Credential{d, Origin{Token: expired}, key("old", "d")}, Ended, ErrTokenEnded},
		"a revoked token":               {Credential{d, Origin{Token: revoked}, key("old", "d")}, Ended, ErrTokenEnded},
		"a token newer than the state":  {Credential{d, Origin{Token: future}, key("old", "d")}, Unknown, nil},
		"the authority's key":           {Credential{d, Origin{Key: true}, key("old", "d")}, Invited, nil},
		"no origin":                     {Credential{d, Origin{}, key("old", "d")}, Unknown, nil},
	} {
		if got, err := tt.Standing(state, now); got != tt.want || !errors.Is(err, tt.wantErr) {
			t.Errorf("%s: got standing %d and %v, want %d and %v", name, got, err, tt.want, tt.wantErr)
		}
	}
}
