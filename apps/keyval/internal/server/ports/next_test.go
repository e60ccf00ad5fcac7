package ports

import (
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// change is the number of the cluster's latest step in these tests.
const change = 7

// settled returns the state of a leader whose members have all completed a step.
func settled(step, goal pb.Encryption) state {
	return state{
		step: step, done: authority.Progress{Step: step, Change: change}, leads: true, trusts: step != plain, signs: step != plain,
		cluster: fsm.Encryption{Step: step, Goal: goal, Changes: change}, allDone: true, enforced: step == required, returning: step >= sent,
	}
}

// behind returns the state of a follower at the step from, whose cluster has moved to the step to.
func behind(from, to, goal pb.Encryption) state {
	return state{
		step: from, done: authority.Progress{Step: from, Change: change - 1}, trusts: from != plain, returning: from >= sent,
		cluster: fsm.Encryption{Step: to, Goal: goal, Changes: change},
	}
}

func (s state) with(edit func(*state)) state {
	edit(&s)
	return s
}

func proposes(step pb.Encryption) action {
	return action{verb: proposeStep, to: authority.Progress{Step: step}}
}

func applies(step pb.Encryption) action {
	return action{verb: applyStep, to: authority.Progress{Step: step, Change: change}}
}

func (a action) withCertificate() action { a.getCertificate = true; return a }
func (a action) withKey() action         { a.fetchKey = true; return a }
func (a action) withAuth() action        { a.to.Enforce = true; return a }

// For each step and goal, the leader moves one step once all members are ready, and no other node does.
func TestNextOfLeader(t *testing.T) {
	create, disable := action{verb: createCA}, action{verb: disableAuth}
	for step, byGoal := range map[pb.Encryption][4]action{
		// The goals are plain, accepted, sent and required.
		plain:    {{}, create, create, create},
		accepted: {proposes(plain), {}, proposes(sent), proposes(sent)},
		sent:     {proposes(accepted), proposes(accepted), {}, proposes(required)},
		required: {disable, disable, disable, {}},
	} {
		for goal, want := range byGoal {
			s := settled(step, pb.Encryption(goal))
			if got := next(s); got != want {
				t.Errorf("%+v: got %+v, want %+v", s, got, want)
			}
			for _, s := range []state{s.with(func(s *state) { s.leads = false }), s.with(func(s *state) { s.allDone = false })} {
				if got := next(s); got.verb != wait {
					t.Errorf("%+v: got %+v, want it to wait", s, got)
				}
			}
		}
	}
}

// For each step that a cluster can take, and each goal, every member applies it.
func TestNextOfMemberBehind(t *testing.T) {
	off, accept, send, require := applies(plain), applies(accepted), applies(sent), applies(required).withAuth()
	for _, tt := range []struct {
		from, to pb.Encryption
		byGoal   [4]action // plain, accepted, sent, required
	}{
		{plain, accepted, [4]action{off, accept.withCertificate(), accept.withCertificate(), accept.withCertificate()}},
		{accepted, sent, [4]action{send, send, send.withKey(), send.withKey()}},
		{sent, required, [4]action{require, require, require.withKey(), require.withKey()}},
		{required, sent, [4]action{send, send, send.withKey(), send.withKey()}},
		{sent, accepted, [4]action{accept, accept, accept, accept}},
		{accepted, plain, [4]action{off, off, off, off}},
		{plain, plain, [4]action{off, off, off, off}}, // a restart at plain forgets the change
	} {
		for goal, want := range tt.byGoal {
			s := behind(tt.from, tt.to, pb.Encryption(goal))
			for _, s := range []state{s, s.with(func(s *state) { s.leads, s.signs = true, true })} {
				if got := next(s); got != want {
					t.Errorf("%+v: got %+v, want %+v", s, got, want)
				}
			}
		}
	}
}

func TestNextInSpecialCases(t *testing.T) {
	keyless := func(s *state) { s.leads, s.signs = true, false }
	for name, tt := range map[string]struct {
		state state
		want  action
	}{
		"a cluster founded with TLS records that": {
			settled(required, plain).with(func(s *state) { s.cluster, s.done.Change = fsm.Encryption{}, 0 }), action{verb: recordInitial},
		},
		"a founder does not enable authentication again": {behind(required, required, required), applies(required).withKey()},
		"the leader enables authentication last": {
			settled(required, required).with(func(s *state) { s.done.Enforce, s.enforced = true, false }), action{verb: enableAuth},
		},
		"authentication waits until all members require TLS": {
			settled(required, required).with(func(s *state) { s.done.Enforce, s.enforced, s.allDone = true, false, false }), action{},
		},
		"every member notes that authentication is enabled": {
			settled(required, required).with(func(s *state) { s.done.Enforce, s.leads = true, false }), action{verb: clearEnforce},
		},
		"authentication stays off if a user disables it": {settled(required, required).with(func(s *state) { s.enforced = false }), action{}},
		"a repeated step still enables authentication": {
			behind(required, required, required).with(func(s *state) { s.done.Enforce = true }), applies(required).withKey().withAuth(),
		},
		"a step back no longer enables authentication":          {behind(required, sent, plain).with(func(s *state) { s.done.Enforce = true }), applies(sent)},
		"the leader steps back once authentication is disabled": {settled(required, plain).with(func(s *state) { s.enforced = false }), proposes(sent)},

		"a keyless leader replaces the CA to get a certificate": {behind(plain, accepted, accepted).with(keyless), action{verb: createCA}},
		"a keyless leader replaces the CA before the step sent": {settled(accepted, sent).with(keyless), action{verb: createCA}},
		"a keyless leader keeps a CA that no member needs":      {settled(accepted, accepted).with(keyless), action{}},
		"a keyless leader keeps the CA on the way to plaintext": {settled(accepted, plain).with(keyless), proposes(plain)},
		"a keyless leader steps back with the CA":               {behind(sent, accepted, accepted).with(keyless), applies(accepted)},
		"a keyless leader keeps the CA while members dial with it": {
			settled(accepted, sent).with(keyless).with(func(s *state) { s.returning, s.allDone = true, false }), action{},
		},
		"a member gets a certificate from a new CA": {
			behind(accepted, accepted, sent).with(func(s *state) { s.trusts = false }), applies(accepted).withCertificate(),
		},
		"a member keeps its certificate from the same CA": {behind(accepted, accepted, sent), applies(accepted)},
		"a member that steps back keeps any certificate":  {behind(sent, accepted, plain).with(func(s *state) { s.trusts = false }), applies(accepted)},
	} {
		if got := next(tt.state); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
		}
	}
}
