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

// Caller identifies the client that makes a call.
type Caller = httpapi.Caller

type callerKey struct{}

func withCaller(ctx context.Context, c *Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

func callerIn(ctx context.Context) *Caller { return ctx.Value(callerKey{}).(*Caller) }

// callerOf identifies the caller. Without authentication and rate limits, all calls share one
// anonymous caller.
func (s *Server) callerOf(ctx context.Context) *Caller {
	if l := s.node.Limits(); l.RequestsPerSecond == 0 && l.RequestsAtOnce == 0 && !s.node.Access().Enforced() {
		return s.anonymous
	}
	return s.HTTP.CallerOf(asHTTPRequest(ctx))
}

// asHTTPRequest returns the address, TLS state and credentials of a call as an HTTP request.
func asHTTPRequest(ctx context.Context) *http.Request {
	r := &http.Request{Header: http.Header{}}
	if p, ok := peer.FromContext(ctx); ok {
		r.RemoteAddr = p.Addr.String()
		if encrypted, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			r.TLS = &encrypted.State
		}
	}
	for _, name := range []string{rpctypes.TokenFieldNameGRPC, rpctypes.TokenFieldNameSwagger} {
		if shown := metadata.ValueFromIncomingContext(ctx, name); len(shown) > 0 && shown[0] != "" {
			if !strings.Contains(shown[0], " ") { // a bare token, as etcd's clients send it
				shown[0] = "Bearer " + shown[0]
			}
			r.Header.Set("Authorization", shown[0])
			break
		}
	}
	return r
}

// propose proposes a command on behalf of the caller.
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

// rule defines who may make a call. The zero value allows every user; the state machine
// authorizes their writes, and mayRead their reads.
type rule struct {
	public, root bool
	right        commandpb.Right
}

// diagnoses are the calls that operators need during an outage. They reveal no keys, and a
// node authorizes them with the rules that it has, however old.
var diagnoses = map[string]bool{
	"/etcdserverpb.Cluster/MemberList": true,
	"/etcdserverpb.Maintenance/Status": true,
	"/etcdserverpb.Maintenance/HashKV": true,
}

// admit authorizes a new call, after making sure that the node's rules are current.
func admit(ctx context.Context, method string) error {
	r, c := rules[method], callerIn(ctx)
	if !r.public && !diagnoses[method] {
		if err := c.AwaitRules(ctx); err != nil {
			return err
		}
	}
	return r.check(ctx, c)
}

func (r rule) check(ctx context.Context, c *Caller) error {
	if r.public {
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
	public   = rule{public: true}
)

// rules lists the calls that need more than a logged-in user, or less. Where etcd requires the
// root role, the right that allows the same over HTTP is enough.
var rules = map[string]rule{
	healthpb.Health_Check_FullMethodName: public,
	healthpb.Health_List_FullMethodName:  public,
	healthpb.Health_Watch_FullMethodName: public,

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

	"/etcdserverpb.Auth/Authenticate":         public,
	"/etcdserverpb.Auth/AuthStatus":           public,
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

// mayRead returns an error unless the caller may read all keys in a range. After a read
// barrier, the rules that it uses are as new as the data.
func mayRead(ctx context.Context, keys fsm.Range) error {
	return callerIn(ctx).Allow(ctx, toRead(keys))
}

// toRead returns a check that a user may read all keys in a range.
func toRead(keys fsm.Range) func(*access.User) error {
	return func(u *access.User) error {
		if keys == fsm.Single(keys.From) {
			return u.CheckRead([]byte(keys.From))
		}
		return u.CheckReadAll([]byte(keys.From), []byte(keys.To))
	}
}
