package etcdapi

import (
	"context"
	"log/slog"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/core/audit"
)

// isAdmin reports whether a method changes something other than data. Such changes go to the
// audit log, as over HTTP. Authenticate logs for itself, because not every call creates a
// token.
func isAdmin(method string) bool {
	switch method[strings.LastIndexByte(method, '/')+1:] {
	case "AuthEnable", "AuthDisable", "UserAdd", "UserDelete", "UserChangePassword", "UserGrantRole", "UserRevokeRole",
		"RoleAdd", "RoleDelete", "RoleGrantPermission", "RoleRevokePermission",
		"MemberAdd", "MemberRemove", "MemberUpdate", "MemberPromote", "MoveLeader", "Compact":
		return true
	}
	return false
}

// requestOf returns the name of a method in the audit log.
func requestOf(method string) string { return "gRPC " + method }

// audit logs a call that was refused, or that tried to change permissions, membership or a
// setting.
func (s *Server) audit(ctx context.Context, c *Caller, method string, request any, err error) {
	managed := isAdmin(method)
	if err == nil && !managed {
		return
	}
	if c == s.anonymous {
		c = s.newCaller(ctx)
	}
	e := audit.Event{Request: requestOf(method), Status: httpStatus(err)}
	switch text := status.Convert(err); {
	case err == nil:
		e.Kind = audit.Changed
	case sameStatus(err, rpctypes.ErrGRPCAuthFailed), text.Code() == codes.Unauthenticated:
		e.Kind = audit.LoginFailed
		if login, ok := request.(*pb.AuthenticateRequest); ok { // not the user of the client's certificate
			if _, known := s.node.Access().User(login.Name); known {
				e.User = login.Name
			}
		}
	case text.Code() == codes.PermissionDenied, sameStatus(err, rpctypes.ErrGRPCUserEmpty) && method != "/etcdserverpb.Auth/UserAdd", text.Code() == codes.ResourceExhausted && !strings.HasPrefix(text.Message(), "etcdserver: "):
		e.Kind = audit.Refused
	case !managed:
		return
	case sameStatus(err, rpctypes.ErrGRPCTimeoutDueToLeaderFail): // the change may have been applied
		e.Kind = audit.Changed
	default:
		e.Kind = audit.NotChanged
	}
	if err != nil {
		e.Code = status.Code(err).String()
	}
	// A malformed request may have secrets in any field.
	if m, ok := request.(proto.Message); ok && managed && status.Code(err) != codes.InvalidArgument {
		e.Details = detailsOf(m.ProtoReflect())
	}
	c.Audit(e)
}

// sameStatus compares errors as clients do, by code and message.
func sameStatus(err, with error) bool {
	return status.Code(err) == status.Code(with) && status.Convert(err).Message() == status.Convert(with).Message()
}

// auditedFields are the fields that are known not to be secret.
var auditedFields = map[protoreflect.Name]bool{
	"name": true, "user": true, "role": true, "perm": true, "permType": true, "key": true, "range_end": true,
	"ID": true, "peerURLs": true, "isLearner": true, "targetID": true, "revision": true,
}

// maxDetail limits how much of a field is logged, in bytes.
const maxDetail = 256

// detailsOf returns the fields of a request that are safe to log.
func detailsOf(m protoreflect.Message) slog.Value {
	var all []slog.Attr
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case !auditedFields[f.Name()]:
		case f.IsList():
			for i := range v.List().Len() {
				all = append(all, detail(f, v.List().Get(i).String()))
			}
		case f.Message() != nil:
			all = append(all, slog.Attr{Key: string(f.Name()), Value: detailsOf(v.Message())})
		case f.Enum() != nil:
			if known := f.Enum().Values().ByNumber(v.Enum()); known != nil {
				all = append(all, detail(f, string(known.Name())))
			}
		case f.Kind() == protoreflect.BytesKind:
			all = append(all, detail(f, string(v.Bytes())))
		default:
			all = append(all, detail(f, v.String()))
		}
		return true
	})
	if len(all) == 0 {
		return slog.Value{}
	}
	return slog.GroupValue(all...)
}

func detail(f protoreflect.FieldDescriptor, text string) slog.Attr {
	return slog.String(string(f.Name()), strings.ToValidUTF8(text[:min(len(text), maxDetail)], "\ufffd"))
}
