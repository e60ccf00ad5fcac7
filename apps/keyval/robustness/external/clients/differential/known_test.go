//go:build long

package differential

import (
	"os"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// knownDifference is a known difference between etcd and keyval.
type knownDifference struct {
	what string
	docs string // the section of docs/etcd-differences.md that describes it; empty for etcd's bugs and for differences in wording
	// before reports that a request must not be sent, because the states would differ afterwards.
	before func(r *run, c call, by client) bool
	// after reports that keyval may answer a request differently.
	after func(c call, want, got answer) bool
}

var knownDifferences = []knownDifference{
	{
		what: "a request with several mistakes is refused for another one of them",
		docs: "Keys and transactions",
		after: func(c call, want, got answer) bool {
			return want.err != nil && got.err != nil && severalMistakes(c, got)
		},
	},
	{
		what: "a limit is applied after sorting by sort_target alone; etcd applies it before",
		docs: "Keys and transactions",
		after: func(c call, want, got answer) bool {
			return want.err == nil && got.err == nil && anyMessage(c, func(q *pb.RangeRequest) bool {
				return q.Limit > 0 && q.SortOrder == pb.RangeRequest_NONE && q.SortTarget != pb.RangeRequest_KEY
			})
		},
	},
	{
		what: "keys_only returns leases, too: etcd reads such keys from an index that has none",
		docs: "Keys and transactions",
		after: func(c call, want, got answer) bool {
			return want.err == nil && got.err == nil && anyMessage(c, func(q *pb.RangeRequest) bool { return q.KeysOnly }) &&
				same(c, withoutLeases(want), withoutLeases(got))
		},
	},
	{
		what: "a permission for a key is the same as one for a range that has only this key",
		docs: "Users and roles",
		before: func(_ *run, c call, _ client) bool {
			return anyMessage(c, func(p *authpb.Permission) bool { return string(p.RangeEnd) == string(p.Key)+"\x00" }) ||
				anyMessage(c, func(p *pb.AuthRoleRevokePermissionRequest) bool { return string(p.RangeEnd) == string(p.Key)+"\x00" })
		},
	},
	{
		what: "a range that cannot have keys needs no permission",
		docs: "Users and roles",
		before: func(_ *run, c call, by client) bool {
			return by.name != "" && (anyMessage(c, func(q *pb.RangeRequest) bool { return q.Revision == 1 }) ||
				slices.ContainsFunc(subjectOf(c.request).ranges, func(r [2]string) bool { return r[1] != "" && r[0] >= r[1] }))
		},
	},
	{
		what:   "a client that is not logged in loses its stream of watches; etcd cancels each watch",
		docs:   "Users and roles",
		before: func(_ *run, c call, by client) bool { return c.name() == "Watch.Watch" && by == nobody },
	},
	{
		what: "a transaction without operations needs a login, too",
		docs: "Users and roles",
		after: func(c call, want, got answer) bool {
			return want.err == nil && isNotLoggedIn(got.err) && !anyMessage(c, func(o *pb.RequestOp) bool { return o.GetRequestTxn() == nil })
		},
	},
	{
		what: "the role root is always there, and not in the list of roles",
		docs: "Users and roles",
		after: func(c call, want, got answer) bool {
			if c.name() != "Auth.RoleList" || want.err != nil || got.err != nil {
				return false
			}
			roles := proto.CloneOf(want.Message.(*pb.AuthRoleListResponse))
			roles.Roles = slices.DeleteFunc(roles.Roles, func(name string) bool { return name == "root" })
			return same(c, answer{Message: roles}, got)
		},
	},
	{
		what: "RangeStream refuses orders and bounds in other words",
		after: func(c call, want, got answer) bool {
			return c.name() == "KV.RangeStream" && status.Code(want.err) == codes.Unimplemented && status.Code(got.err) == codes.Unimplemented
		},
	},
	{
		what: "etcd crashes if a transaction deletes all keys from one on and then puts one with ignore_value or ignore_lease",
		before: func(_ *run, c call, _ client) bool {
			return c.name() == "KV.Txn" &&
				anyMessage(c, func(q *pb.DeleteRangeRequest) bool { return string(q.RangeEnd) == "\x00" }) &&
				anyMessage(c, func(q *pb.PutRequest) bool { return q.IgnoreValue || q.IgnoreLease })
		},
	},
}

// TestKnownDifferencesAreDocumented checks that the sections named in the table exist.
func TestKnownDifferencesAreDocumented(t *testing.T) {
	text, err := os.ReadFile("../../../../../../docs/etcd-differences.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range knownDifferences {
		if d.docs != "" && !strings.Contains(string(text), "\n## "+d.docs+"\n") {
			t.Errorf("docs/etcd-differences.md has no section %q, which is to say: %s", d.docs, d.what)
		}
	}
}

// isNotLoggedIn reports whether a client has to log in first.
func isNotLoggedIn(err error) bool {
	return err != nil && strings.HasPrefix(status.Convert(err).Message(), rpctypes.ErrorDesc(rpctypes.ErrGRPCUserEmpty))
}

// severalMistakes reports whether a refused request may be invalid in more than one way.
func severalMistakes(c call, got answer) bool {
	if isNotLoggedIn(got.err) {
		return true
	}
	switch c.request.(type) {
	case *pb.AuthUserGrantRoleRequest, *pb.AuthRoleGrantPermissionRequest:
		return true
	}
	operations := 0
	anyMessage(c, func(*pb.RequestOp) bool { operations++; return false })
	return operations > 1 || anyMessage(c, func(q *pb.PutRequest) bool { return q.Lease != 0 && q.IgnoreValue })
}

func withoutLeases(a answer) answer {
	a.Message = proto.Clone(a.Message)
	eachMessage(a.ProtoReflect(), func(m protoreflect.Message) {
		if kv, is := m.Interface().(*mvccpb.KeyValue); is {
			kv.Lease = 0
		}
	})
	return a
}

// anyMessage reports whether a request contains a message of a given type that meets a condition.
func anyMessage[M any](c call, holds func(M) bool) (found bool) {
	eachMessage(c.request.ProtoReflect(), func(m protoreflect.Message) {
		if one, is := m.Interface().(M); is && holds(one) {
			found = true
		}
	})
	return found
}

func knownBefore(r *run, c call, by client) *knownDifference {
	for i, d := range knownDifferences {
		if d.before != nil && d.before(r, c, by) {
			return &knownDifferences[i]
		}
	}
	return nil
}

func knownAfter(c call, want, got answer) *knownDifference {
	for i, d := range knownDifferences {
		if d.after != nil && d.after(c, want, got) {
			return &knownDifferences[i]
		}
	}
	return nil
}
