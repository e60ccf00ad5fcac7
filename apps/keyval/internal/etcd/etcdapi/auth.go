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

// changeAccess proposes a change to the access rules and returns the response header.
func (s *Server) changeAccess(ctx context.Context, c *commandpb.Command) (*pb.ResponseHeader, error) {
	result, err := s.propose(ctx, c)
	if err != nil {
		return nil, err
	}
	return s.header(result.Revision), nil
}

// currentRules returns the access rules after a linearizable read barrier.
func (s *Server) currentRules(ctx context.Context) (*access.Rules, *pb.ResponseHeader, error) {
	if err := s.barrierOrLeader(ctx, false); err != nil {
		return nil, nil, err
	}
	return s.node.Access(), s.header(s.node.Revision()), nil
}

// AuthEnable implements pb.AuthServer. If no user has the root role, its errors assume etcd's
// convention that the first user is called root.
func (s *Server) AuthEnable(ctx context.Context, _ *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	if err := s.requireLeadership(); err != nil {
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
	done, err := s.service.MayEnforce(true)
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
	// tokenTTL matches a login over HTTP. Not every client logs in again automatically.
	tokenTTL = 30 * 24 * time.Hour
)

// tokenCache holds the tokens that this node has obtained for its clients, by user id.
// Programs such as etcdctl log in for each call, and a user's logins are limited, so they
// share one token for the first half of its lifetime, if [credentials.Checker.MayShare] allows it.
type tokenCache struct {
	making singleflight.Group
	mu     sync.Mutex
	of     map[uint64]issuedToken
}

type issuedToken struct {
	id    uint64
	text  string
	until time.Time
}

// find returns a user's cached token if it is still valid and may be shared, or "".
func (c *tokenCache) find(checker *credentials.Checker, user uint64) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.of[user]
	if token, found := checker.Rules().Token(t.id); !found || time.Now().After(t.until) || !checker.MayShare(token) {
		delete(c.of, user)
		return ""
	}
	return t.text
}

func (c *tokenCache) add(user uint64, text string) {
	id, _, ok := credentials.ParseToken(text)
	if !ok {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of == nil {
		c.of = map[uint64]issuedToken{}
	}
	c.of[user] = issuedToken{id, text, time.Now().Add(tokenTTL / 2)}
}

// Authenticate implements pb.AuthServer. The node that the client is connected to checks the
// password, so that guessing is throttled by the client's address.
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
	if errors.Is(err, credentials.ErrInvalid) {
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
	made := s.tokens.making.DoChan(strconv.FormatUint(u.ID(), 10)+" "+u.Password(), func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.Timeout)
		defer cancel()
		return s.tokenOf(withCaller(ctx, as), u, r)
	})
	select {
	case token := <-made:
		err := token.Err
		if err == nil {
			_, err = as.User(ctx) // the token may be for a newer password
		}
		if sameStatus(asStatus(err), rpctypes.ErrGRPCInvalidAuthToken) {
			return nil, rpctypes.ErrGRPCAuthFailed
		}
		if err != nil {
			return nil, err
		}
		s.service.Checker().Issued(token.Val.(string))
		return &pb.AuthenticateResponse{Header: s.header(s.node.Revision()), Token: token.Val.(string)}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// tokenOf returns the user's cached token, or a new one.
func (s *Server) tokenOf(ctx context.Context, u *access.User, r *pb.AuthenticateRequest) (string, error) {
	if text := s.tokens.find(s.service.Checker(), u.ID()); text != "" {
		return text, nil
	}
	text, err := s.issue(ctx, u, r)
	if err != nil {
		return "", err
	}
	s.tokens.add(u.ID(), text)
	callerIn(ctx).Audit(audit.Event{Kind: audit.Changed, Request: requestOf(authenticateCall), Status: httpStatus(nil)})
	return text, nil
}

// issue creates a token for the caller through the leader.
func (s *Server) issue(ctx context.Context, u *access.User, r *pb.AuthenticateRequest) (string, error) {
	secret, hash := credentials.NewSecret()
	now := time.Now()
	result, err := s.propose(ctx, command.AddToken(&commandpb.Token{
		User: u.ID(), Kind: commandpb.Token_KIND_LOGIN, Name: credentials.EtcdLogin, SecretHash: hash,
		CreatedMs: now.UnixMilli(), EndsMs: now.Add(tokenTTL).UnixMilli(),
	}))
	var moved *node.NotLeaderError
	if errors.As(err, &moved) && !callerIn(ctx).Forwarded() {
		answer, err := s.forward(ctx, moved.Leader, authenticateCall, r)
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
