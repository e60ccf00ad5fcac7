package etcdapi

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/singleflight"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/node"
)

// changeAccess has the leader change who may do what, and returns the header of the answer.
func (s *Server) changeAccess(ctx context.Context, c *commandpb.Command) (*pb.ResponseHeader, error) {
	result, err := s.propose(ctx, c)
	if err != nil {
		return nil, err
	}
	return s.header(result.Revision), nil
}

// currentRules are those that hold when a client asks for them.
func (s *Server) currentRules(ctx context.Context) (*access.Rules, *pb.ResponseHeader, error) {
	if err := s.barrier(ctx, false); err != nil {
		return nil, nil, err
	}
	return s.node.Access(), s.header(s.node.Revision()), nil
}

// AuthEnable implements pb.AuthServer. Everybody who does not know better calls the first user root.
func (s *Server) AuthEnable(ctx context.Context, _ *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	if err := s.leads(); err != nil {
		return nil, err
	}
	rules := s.node.Access()
	if rules.Enforced() {
		return &pb.AuthEnableResponse{Header: s.header(s.node.Revision())}, nil
	}
	if !hasRoot(rules) {
		if _, found := rules.User(access.Root); !found {
			return nil, rpctypes.ErrGRPCRootUserNotExist
		}
		return nil, rpctypes.ErrGRPCRootRoleNotExist
	}
	done, err := s.HTTP.MayEnforce()
	if err != nil {
		return nil, err
	}
	defer done()
	header, err := s.changeAccess(ctx, command.Enforce(true))
	return &pb.AuthEnableResponse{Header: header}, err
}

func hasRoot(rules *access.Rules) bool {
	for _, u := range rules.Users() {
		if u.IsRoot() {
			return true
		}
	}
	return false
}

// AuthDisable implements pb.AuthServer.
func (s *Server) AuthDisable(ctx context.Context, _ *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	header, err := s.changeAccess(ctx, command.Enforce(false))
	return &pb.AuthDisableResponse{Header: header}, err
}

// AuthStatus implements pb.AuthServer.
func (s *Server) AuthStatus(ctx context.Context, _ *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	rules, header, err := s.currentRules(ctx)
	if err != nil {
		return nil, err
	}
	return &pb.AuthStatusResponse{Header: header, Enabled: rules.Enforced(), AuthRevision: rules.Changes() + 1}, nil
}

const (
	authenticateCall = "/etcdserverpb.Auth/Authenticate"
	// tokenLasts is as long as a login over HTTP does. Not every client logs in again by itself.
	tokenLasts = 30 * 24 * time.Hour
	// tokenName says in a list of tokens where one comes from.
	tokenName = "etcd client"
)

// issued are the tokens that this node has got for its clients, by the ids of users. Programs such as
// etcdctl log in for each call, and a user has a bounded number of logins: they share one until half
// of its time is over.
type issued struct {
	making singleflight.Group
	mu     sync.Mutex
	of     map[uint64]issuedToken
}

type issuedToken struct {
	id    uint64
	text  string
	until time.Time
}

// find returns the token of a user that is still good.
func (i *issued) find(rules *access.Rules, user uint64) string {
	i.mu.Lock()
	defer i.mu.Unlock()
	t := i.of[user]
	if _, found := rules.Token(t.id); !found || time.Now().After(t.until) {
		delete(i.of, user)
		return ""
	}
	return t.text
}

func (i *issued) add(user uint64, text string) {
	id, _, ok := credentials.ParseToken(text)
	if !ok {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.of == nil {
		i.of = map[uint64]issuedToken{}
	}
	i.of[user] = issuedToken{id, text, time.Now().Add(tokenLasts / 2)}
}

// Authenticate implements pb.AuthServer. The password is checked at the node that the client talks to:
// those who guess are slowed down by where they are.
func (s *Server) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if !s.node.Access().Enforced() {
		if err := s.barrier(ctx, false); err != nil {
			return nil, err
		}
		if !s.node.Access().Enforced() {
			return nil, rpctypes.ErrGRPCAuthNotEnabled
		}
	}
	as, err := callerIn(ctx).LogIn(ctx, r.Name, r.Password)
	if errors.Is(err, credentials.ErrWrong) {
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	if err != nil {
		return nil, err
	}
	u, err := as.User(ctx)
	if err != nil {
		return nil, err
	}
	// Many clients that start together share one token, too.
	made := s.issued.making.DoChan(strconv.FormatUint(u.ID(), 10), func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.Timeout)
		defer cancel()
		return s.tokenOf(withCaller(ctx, as), u, r)
	})
	select {
	case token := <-made:
		if token.Err != nil {
			return nil, token.Err
		}
		return &pb.AuthenticateResponse{Header: s.header(s.node.Revision()), Token: token.Val.(string)}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// tokenOf is the one that this node has got for a user, or a new one.
func (s *Server) tokenOf(ctx context.Context, u *access.User, r *pb.AuthenticateRequest) (string, error) {
	if text := s.issued.find(s.node.Access(), u.ID()); text != "" {
		return text, nil
	}
	text, err := s.issue(ctx, u, r)
	if err != nil {
		return "", err
	}
	s.issued.add(u.ID(), text)
	callerIn(ctx).Audit(audit.Event{Kind: audit.Changed, Request: requestOf(authenticateCall), Status: httpStatus(nil)})
	return text, nil
}

// issue has the leader make a token for whoever calls.
func (s *Server) issue(ctx context.Context, u *access.User, r *pb.AuthenticateRequest) (string, error) {
	secret, hash := credentials.NewSecret()
	now := time.Now()
	result, err := s.propose(ctx, command.AddToken(&commandpb.Token{
		User: u.ID(), Kind: commandpb.Token_KIND_LOGIN, Name: tokenName, SecretHash: hash,
		CreatedMs: now.UnixMilli(), EndsMs: now.Add(tokenLasts).UnixMilli(),
	}))
	var moved *node.NotLeaderError
	if errors.As(err, &moved) && !callerIn(ctx).Forwarded() {
		answer, err := s.atLeader(ctx, moved.Leader, authenticateCall, r)
		if err != nil {
			return "", err
		}
		return answer.(*pb.AuthenticateResponse).Token, nil
	}
	if err != nil {
		return "", err
	}
	return credentials.FormatToken(result.ID, secret), nil
}
