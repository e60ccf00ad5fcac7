package etcdapi

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi"
)

// Caller is who makes a call.
type Caller = httpapi.Caller

type callerKey struct{}

func withCaller(ctx context.Context, c *Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

func callerIn(ctx context.Context) *Caller { return ctx.Value(callerKey{}).(*Caller) }

// callerOf finds who makes a call. While nobody has to be known or is limited, all are the same.
func (s *Server) callerOf(ctx context.Context) *Caller {
	if l := s.node.Limits(); l.RequestsPerSecond == 0 && l.RequestsAtOnce == 0 && !s.node.Access().Enforced() {
		return s.anybody
	}
	return s.HTTP.CallerOf(shownBy(ctx))
}

// shownBy is what a call shows of who makes it, as a request over HTTP does.
func shownBy(ctx context.Context) *http.Request {
	r := &http.Request{Header: http.Header{}}
	if p, ok := peer.FromContext(ctx); ok {
		r.RemoteAddr = p.Addr.String()
		if encrypted, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			r.TLS = &encrypted.State
		}
	}
	for _, name := range []string{rpctypes.TokenFieldNameGRPC, rpctypes.TokenFieldNameSwagger} {
		if shown := metadata.ValueFromIncomingContext(ctx, name); len(shown) > 0 && shown[0] != "" {
			if !strings.Contains(shown[0], " ") { // a token alone, as etcd has it
				shown[0] = "Bearer " + shown[0]
			}
			r.Header.Set("Authorization", shown[0])
			break
		}
	}
	return r
}

// propose has the node carry out a command for whoever calls.
func (s *Server) propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error) {
	u, err := callerIn(ctx).User(ctx)
	if err != nil {
		return fsm.Result{}, err
	}
	r, err := s.node.Propose(ctx, command.As(c, u.ID()))
	if err == nil && errors.Is(r.Err, fsm.ErrTooLarge) && s.allowLarger(ctx, c) {
		r, err = s.node.Propose(ctx, c)
	}
	if err == nil {
		err = r.Err
	}
	s.refused.note(s.node, err)
	return r, err
}

// rule says who may make a call. The zero value is for every user; the state looks at what they
// change, and mayRead at what they read.
type rule struct {
	anybody, root bool
	right         commandpb.Right
}

// diagnoses are the calls that operators need during an outage. They show no keys, and a node
// checks them by the rules that it has, however old.
var diagnoses = map[string]bool{
	"/etcdserverpb.Cluster/MemberList": true,
	"/etcdserverpb.Maintenance/Status": true,
	"/etcdserverpb.Maintenance/HashKV": true,
}

// admit checks the rule of a call that begins. It first makes sure that the node's rules are current.
func admit(ctx context.Context, method string) error {
	r, c := rules[method], callerIn(ctx)
	if !r.anybody && !diagnoses[method] {
		if err := c.AwaitRules(ctx); err != nil {
			return err
		}
	}
	return r.check(ctx, c)
}

func (r rule) check(ctx context.Context, c *Caller) error {
	if r.anybody {
		return nil
	}
	return c.Allow(ctx, r.allows)
}

func (r rule) allows(u *access.User) error {
	switch {
	case r.root:
		return u.CheckRoot()
	case r.right != 0:
		return u.CheckRight(r.right)
	}
	return nil
}

var (
	members  = rule{right: commandpb.Right_RIGHT_MEMBERS}
	settings = rule{right: commandpb.Right_RIGHT_SETTINGS}
	metrics  = rule{right: commandpb.Right_RIGHT_METRICS}
	backups  = rule{right: commandpb.Right_RIGHT_BACKUP}
	root     = rule{root: true}
	anybody  = rule{anybody: true}
)

// rules are those for calls that not every user may make, or not only users. Where etcd asks for the
// role root, a right is enough that allows the same over HTTP.
var rules = map[string]rule{
	healthpb.Health_Check_FullMethodName: anybody,
	healthpb.Health_List_FullMethodName:  anybody,
	healthpb.Health_Watch_FullMethodName: anybody,

	"/etcdserverpb.KV/Compact": settings,

	"/etcdserverpb.Cluster/MemberAdd":     members,
	"/etcdserverpb.Cluster/MemberRemove":  members,
	"/etcdserverpb.Cluster/MemberUpdate":  members,
	"/etcdserverpb.Cluster/MemberPromote": members,

	"/etcdserverpb.Maintenance/MoveLeader": members,
	"/etcdserverpb.Maintenance/Defragment": settings,
	"/etcdserverpb.Maintenance/Downgrade":  settings,
	"/etcdserverpb.Maintenance/Hash":       metrics,
	"/etcdserverpb.Maintenance/HashKV":     metrics,
	"/etcdserverpb.Maintenance/Snapshot":   backups,

	"/etcdserverpb.Auth/Authenticate":         anybody,
	"/etcdserverpb.Auth/AuthStatus":           anybody,
	"/etcdserverpb.Auth/AuthEnable":           root,
	"/etcdserverpb.Auth/AuthDisable":          root,
	"/etcdserverpb.Auth/UserAdd":              root,
	"/etcdserverpb.Auth/UserDelete":           root,
	"/etcdserverpb.Auth/UserList":             root,
	"/etcdserverpb.Auth/UserChangePassword":   root,
	"/etcdserverpb.Auth/UserGrantRole":        root,
	"/etcdserverpb.Auth/UserRevokeRole":       root,
	"/etcdserverpb.Auth/RoleAdd":              root,
	"/etcdserverpb.Auth/RoleDelete":           root,
	"/etcdserverpb.Auth/RoleList":             root,
	"/etcdserverpb.Auth/RoleGrantPermission":  root,
	"/etcdserverpb.Auth/RoleRevokePermission": root,
}

// mayRead refuses who may not read all keys of a range. Behind a barrier, it goes by rules that are
// as new as what is read.
func mayRead(ctx context.Context, keys fsm.Range) error {
	return callerIn(ctx).Allow(ctx, toRead(keys))
}

// toRead is the condition that a user may read all keys of a range.
func toRead(keys fsm.Range) func(*access.User) error {
	return func(u *access.User) error {
		if keys == fsm.Single(keys.From) {
			return u.CheckRead([]byte(keys.From))
		}
		return u.CheckReadAll([]byte(keys.From), []byte(keys.To))
	}
}
