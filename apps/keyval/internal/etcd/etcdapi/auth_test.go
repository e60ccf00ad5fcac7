package etcdapi

import (
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
)

const idleTTL = 20 * time.Second

// withTokenTTLs runs test on a node for each TTL. The first one leads, and the session is at a follower.
func withTokenTTLs(t *testing.T, ttls []time.Duration, test func(t *testing.T, s *session)) {
	synctest.Test(t, func(t *testing.T) {
		w := &virtualCluster{t: t, secured: true}
		for i, ttl := range ttls {
			w.tokenTTL = ttl
			w.start("n"+strconv.Itoa(i), i == 0)
		}
		admin := &testNode{AuthClient: pb.NewAuthClient(w.leader().conn)}
		addUser(t, admin, "root", "secret")
		addUser(t, admin, "anna", "pw")
		must[any](t)(admin.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
		test(t, &session{virtualCluster: w, at: w.follower()})
	})
}

func (s *session) newToken() string {
	s.t.Helper()
	return must[*pb.AuthenticateResponse](s.t)(s.logIn()).Token
}

// wantToken checks whether the nodes accept a token, which counts as a use.
func (s *session) wantToken(what, token string, valid bool, at ...*virtualNode) {
	s.t.Helper()
	ctx := metadata.AppendToOutgoingContext(s.t.Context(), rpctypes.TokenFieldNameGRPC, token)
	for _, n := range at {
		_, err := n.Range(ctx, &pb.RangeRequest{Key: []byte("anna"), Serializable: true})
		if valid && err != nil || !valid && !sameStatus(err, rpctypes.ErrGRPCInvalidAuthToken) {
			s.t.Errorf("%s at %s: got %v, want valid=%t", what, n.ID(), err, valid)
		}
	}
}

func TestTokenExpiresWithoutUse(t *testing.T) {
	withTokenTTLs(t, slices.Repeat([]time.Duration{idleTTL}, 3), func(_ *testing.T, s *session) {
		anna, _ := s.leader().Access().User("anna")
		var others []string
		for _, token := range []*commandpb.Token{
			{Kind: commandpb.Token_KIND_LOGIN},
			{Kind: commandpb.Token_KIND_PROGRAM, Name: credentials.EtcdLogin},
		} {
			var secret string
			secret, token.SecretHash = credentials.NewSecret()
			token.User = anna.ID()
			s.change(command.AddToken(token))
			others = append(others, credentials.FormatToken(s.leader().Registry().LastID(), secret))
		}
		idle, busy := s.newToken(), s.newToken()
		for range 3 {
			time.Sleep(idleTTL)
			s.wantToken("a token in use", busy, true, s.at)
		}
		s.wantToken("an unused token", idle, false, s.nodes...)
		time.Sleep(idleTTL / 2)
		s.wantToken("a token that is in use elsewhere", busy, true, s.nodes...)

		// Neither the cached nor the checked use is recorded in the log.
		time.Sleep(idleTTL / 5)
		s.wantToken("a token in use", busy, true, s.at)
		time.Sleep(time.Second / 2)
		s.wantToken("a token in use", busy, true, s.at)
		time.Sleep(idleTTL)
		s.wantToken("a token that only this node has seen", busy, true, s.at)

		time.Sleep(idleTTL + time.Second)
		s.wantToken("a new token", s.newToken(), true, s.nodes...)
		s.wantToken("a token that is no longer used", busy, false, s.nodes...)
		for _, token := range others {
			s.wantToken("a token of keyval's API", token, true, s.nodes...)
		}
	})
}

func TestTokenTTLSurvivesRestart(t *testing.T) {
	withTokenTTLs(t, slices.Repeat([]time.Duration{idleTTL}, 3), func(_ *testing.T, s *session) {
		idle, busy := s.newToken(), s.newToken()
		old := s.leader()
		for range 3 {
			time.Sleep(idleTTL / 2)
			s.wantToken("a token in use", busy, true, old)
		}
		time.Sleep(2 * time.Second)
		s.restart(s.nodes...)
		s.leader()
		s.wantToken("a token in use", busy, true, s.nodes...)
		s.wantToken("an unused token", idle, false, s.nodes...)
	})
}

// Programs such as etcdctl log in for each call.
func TestFrequentLoginsEvictNoValidToken(t *testing.T) {
	withTokenTTLs(t, []time.Duration{idleTTL, idleTTL}, func(t *testing.T, s *session) {
		first, last := s.newToken(), ""
		for range access.MaxLogins + 2 {
			last = s.newToken()
		}
		s.wantToken("the first token", first, true, s.nodes...)

		time.Sleep(idleTTL * 3 / 4)
		if s.newToken() == last {
			t.Error("a client got a token that is about to expire")
		}
		time.Sleep(idleTTL + time.Second)
		if one, other := s.newToken(), s.newToken(); one == other {
			t.Error("two clients share a token, although the user's other logins have expired")
		}
	})
}

// Members get the flag one at a time.
func TestLeaderWithoutTokenTTL(t *testing.T) {
	withTokenTTLs(t, []time.Duration{0, idleTTL, idleTTL}, func(t *testing.T, s *session) {
		token := s.newToken()
		time.Sleep(2 * idleTTL)
		s.wantToken("an unused token", token, false, s.at)
		if s.newToken() != token {
			t.Error("the leader no longer shares the token")
		}
		time.Sleep(2 * time.Second)
		s.wantToken("the token of a new login", token, true, s.nodes...)
	})
}
