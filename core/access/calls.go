package access

import pb "github.com/forkbikash/keyval/core/command/commandpb"

// Requirement is what a client needs to make a call while access is enforced. The zero value denies
// all clients.
type Requirement int

// Requirements of calls.
const (
	_             Requirement = iota
	NeedsNothing              // any client, even without credentials
	NeedsUser                 // any user, or a node that acts for itself
	NeedsStream               // any user or node; each operation on the stream is checked separately
	NeedsMembers              // the right members, or a node that acts for itself
	NeedsMetrics              // the right metrics, or a node that acts for itself
	NeedsBackup               // the right backup
	NeedsSettings             // the right settings
	NeedsRoot                 // the role root
	NeedsNode                 // a node of the cluster
	NeedsArchive              // the right archive or backup
)

// Check returns a [*DeniedError] if the user does not meet the requirement.
func (r Requirement) Check(u *User) error {
	switch r {
	case NeedsNothing, NeedsUser, NeedsStream:
		return nil
	case NeedsMembers:
		return u.CheckRight(pb.Right_RIGHT_MEMBERS)
	case NeedsMetrics:
		return u.CheckRight(pb.Right_RIGHT_METRICS)
	case NeedsBackup:
		return u.CheckRight(pb.Right_RIGHT_BACKUP)
	case NeedsArchive:
		if u.Has(pb.Right_RIGHT_BACKUP) {
			return nil
		}
		return u.CheckRight(pb.Right_RIGHT_ARCHIVE)
	case NeedsSettings:
		return u.CheckRight(pb.Right_RIGHT_SETTINGS)
	case NeedsRoot:
		return u.CheckRoot()
	}
	return &DeniedError{User: u.Name(), Other: "make a call that is reserved for nodes"}
}

// RequirementOf returns the requirement of a call: an HTTP method and route, such as
// "PUT /key/{key}", or a gRPC method, such as "/etcdserverpb.KV/Put". An unknown call is denied.
func RequirementOf(call string) Requirement { return requirements[call] }

// IsDiagnostic reports whether operators need a gRPC call during an outage. Such a call reveals no
// keys, and a node authorizes it with the rules that it has, however old.
func IsDiagnostic(call string) bool {
	switch call {
	case "/etcdserverpb.Cluster/MemberList", "/etcdserverpb.Maintenance/Status", "/etcdserverpb.Maintenance/HashKV":
		return true
	}
	return false
}

// permissions lists who may make each call of keyval's HTTP API and of etcd's. Where etcd requires
// the role root, the right that allows the same over HTTP is enough.
//
// Checks that depend on the arguments come later: [Rules.Check] authorizes a command when it is
// applied, and the API authorizes a read after its barrier.
var permissions = []struct {
	needs Requirement
	http  []string
	grpc  map[string][]string // methods by service
}{
	{
		needs: NeedsNothing,
		http:  []string{"GET /healthz", "GET /readyz", "GET /openapi.json", "POST /login"},
		grpc: map[string][]string{
			"grpc.health.v1.Health": {"Check", "List", "Watch"},
			"etcdserverpb.Auth":     {"Authenticate", "AuthStatus"},
		},
	},
	{
		needs: NeedsUser,
		http: []string{
			"GET /key", "POST /key", "DELETE /key", "GET /key/{key}", "PUT /key/{key}", "DELETE /key/{key}",
			"GET /keys", "DELETE /keys", "POST /txn", "GET /watch",
			"GET /history", "DELETE /history", "GET /diff", "POST /revert", "GET /usage", "GET /quotas",
			"GET /leases", "POST /leases", "GET /leases/{id}", "DELETE /leases/{id}", "POST /leases/{id}/keepalive",
			"POST /sessions", "DELETE /sessions/{id}",
			"GET /status", "GET /cluster", "GET /overview", "GET /timeline", "GET /settings", "GET /encryption", "GET /access",
			"GET /users/{name}", "PUT /users/{name}/password", "GET /roles/{name}",
			"GET /tokens", "POST /tokens", "DELETE /tokens/{id}", "GET /login", "DELETE /login",
		},
		grpc: map[string][]string{
			"etcdserverpb.KV":          {"Range", "RangeStream", "Put", "DeleteRange", "Txn"},
			"etcdserverpb.Watch":       {"Watch"},
			"etcdserverpb.Lease":       {"LeaseGrant", "LeaseRevoke", "LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases"},
			"etcdserverpb.Cluster":     {"MemberList"},
			"etcdserverpb.Maintenance": {"Status", "Alarm"},
			"etcdserverpb.Auth":        {"UserGet", "RoleGet"},
			"v3lockpb.Lock":            {"Lock", "Unlock"},
			"v3electionpb.Election":    {"Campaign", "Proclaim", "Leader", "Observe", "Resign"},
		},
	},
	{
		needs: NeedsStream,
		http:  []string{"POST /stream", "POST /watch"},
	},
	{
		needs: NeedsMembers,
		http:  []string{"POST /join", "PATCH /cluster/{id}", "DELETE /cluster/{id}", "POST /leader"},
		grpc: map[string][]string{
			"etcdserverpb.Cluster":     {"MemberAdd", "MemberRemove", "MemberUpdate", "MemberPromote"},
			"etcdserverpb.Maintenance": {"MoveLeader"},
		},
	},
	{
		needs: NeedsMetrics,
		http:  []string{"GET /metrics", "GET /diagnostics"},
		grpc:  map[string][]string{"etcdserverpb.Maintenance": {"Hash", "HashKV"}},
	},
	{
		needs: NeedsArchive,
		http:  []string{"GET /backup", "GET /log", "GET /log/base", "POST /archives"},
	},
	{
		needs: NeedsBackup,
		http:  []string{"PUT /restore/{id}", "POST /restore/{id}", "DELETE /restore/{id}"},
		grpc:  map[string][]string{"etcdserverpb.Maintenance": {"Snapshot"}},
	},
	{
		needs: NeedsSettings,
		http:  []string{"PATCH /settings", "POST /compact", "PUT /quotas", "DELETE /quotas", "DELETE /archives"},
		grpc: map[string][]string{
			"etcdserverpb.KV":          {"Compact"},
			"etcdserverpb.Maintenance": {"Defragment", "Downgrade"},
		},
	},
	{
		needs: NeedsRoot,
		http: []string{
			"PATCH /access", "PUT /encryption",
			"GET /users", "POST /users", "DELETE /users/{name}",
			"PUT /users/{name}/roles/{role}", "DELETE /users/{name}/roles/{role}",
			"GET /roles", "POST /roles", "DELETE /roles/{name}", "POST /roles/{name}/grant", "POST /roles/{name}/revoke",
		},
		grpc: map[string][]string{"etcdserverpb.Auth": {
			"AuthEnable", "AuthDisable",
			"UserList", "UserAdd", "UserDelete", "UserChangePassword", "UserGrantRole", "UserRevokeRole",
			"RoleList", "RoleAdd", "RoleDelete", "RoleGrantPermission", "RoleRevokePermission",
		}},
	},
	{
		needs: NeedsNode,
		http:  []string{"GET /read-index", "GET /checksums", "POST /token-use", "POST /call"},
	},
}

// requirements indexes permissions by call.
var requirements = func() map[string]Requirement {
	all := map[string]Requirement{}
	add := func(call string, needs Requirement) {
		if _, listed := all[call]; listed {
			panic("access: duplicate call " + call)
		}
		all[call] = needs
	}
	for _, p := range permissions {
		for _, call := range p.http {
			add(call, p.needs)
		}
		for service, methods := range p.grpc {
			for _, method := range methods {
				add("/"+service+"/"+method, p.needs)
			}
		}
	}
	return all
}()
