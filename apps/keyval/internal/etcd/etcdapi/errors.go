package etcdapi

import (
	"context"
	"errors"
	"net/http"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/core/watch"
)

// etcdErrors maps errors to their etcd equivalents, whose texts clients compare. The first
// match wins.
var etcdErrors = []struct{ is, as error }{
	{node.ErrUnknownOutcome, rpctypes.ErrGRPCTimeoutDueToLeaderFail},
	{fsm.ErrFutureRevision, rpctypes.ErrGRPCFutureRev},
	{fsm.ErrNoLease, rpctypes.ErrGRPCLeaseNotFound},
	{fsm.ErrLeaseExists, rpctypes.ErrGRPCLeaseExist},
	{fsm.ErrTTL, rpctypes.ErrGRPCLeaseTTLTooLarge},
	{fsm.ErrNoKey, rpctypes.ErrGRPCKeyNotFound},
	{fsm.ErrEmptyKey, rpctypes.ErrGRPCEmptyKey},
	{fsm.ErrTooLarge, rpctypes.ErrGRPCRequestTooLarge},
	{fsm.ErrTooMany, rpctypes.ErrGRPCTooManyOps},
	{fsm.ErrFull, rpctypes.ErrGRPCNoSpace},
	{fsm.ErrNotOwner, rpctypes.ErrGRPCPermissionDenied},
	{node.ErrBusy, rpctypes.ErrGRPCRequestTooManyRequests},
	{node.ErrNoLeader, rpctypes.ErrGRPCNoLeader},
	{node.ErrNotCaughtUp, rpctypes.ErrGRPCNoLeader},
	{node.ErrTooStale, rpctypes.ErrGRPCNoLeader},
	{node.ErrClosed, rpctypes.ErrGRPCStopped},
	{watch.ErrClosed, rpctypes.ErrGRPCStopped},
	{service.ErrUnauthenticated, rpctypes.ErrGRPCUserEmpty},
	{service.ErrCertificate, rpctypes.ErrGRPCPermissionDenied},
	{credentials.ErrInvalid, rpctypes.ErrGRPCInvalidAuthToken},
	{credentials.ErrExpired, rpctypes.ErrGRPCInvalidAuthToken},
	{credentials.ErrJoinOnly, rpctypes.ErrGRPCInvalidAuthToken},
	{access.ErrUserGone, rpctypes.ErrGRPCInvalidAuthToken},
	{access.ErrRevoked, rpctypes.ErrGRPCInvalidAuthToken},
	{access.ErrNoUser, rpctypes.ErrGRPCUserNotFound},
	{access.ErrUserExists, rpctypes.ErrGRPCUserAlreadyExist},
	{access.ErrNoRole, rpctypes.ErrGRPCRoleNotFound},
	{access.ErrRoleExists, rpctypes.ErrGRPCRoleAlreadyExist},
	{access.ErrNotGranted, rpctypes.ErrGRPCPermissionNotGranted},
	{access.ErrPermission, rpctypes.ErrGRPCInvalidAuthMgmt},
	{access.ErrRootRole, rpctypes.ErrGRPCInvalidAuthMgmt},
	{access.ErrNoRoot, rpctypes.ErrGRPCInvalidAuthMgmt},
	{context.Canceled, rpctypes.ErrGRPCCanceled},
	{context.DeadlineExceeded, rpctypes.ErrGRPCTimeout},
}

// asStatus converts an error to the gRPC status that the client receives.
func asStatus(err error) error {
	if err == nil {
		return nil
	}
	if _, is := err.(interface{ GRPCStatus() *status.Status }); is {
		return err
	}
	for _, k := range etcdErrors {
		if errors.Is(err, k.is) {
			return k.as
		}
	}
	var compacted *fsm.CompactedError
	var moved *node.NotLeaderError
	var notServed *leaderlink.NotServedError
	var answered *service.AnswerError
	var denied *access.DeniedError
	var exceeded *ratelimit.ExceededError
	var refused *node.Refusal
	var shared *service.Error
	switch {
	case errors.As(err, &compacted):
		return rpctypes.ErrGRPCCompacted
	case errors.As(err, &moved), errors.As(err, &notServed):
		return rpctypes.ErrGRPCNoLeader
	case errors.As(err, &denied):
		return rpctypes.ErrGRPCPermissionDenied
	case errors.As(err, &exceeded), errors.As(err, new(*credentials.ThrottledError)):
		return status.Error(codes.ResourceExhausted, err.Error())
	case errors.As(err, new(*fsm.PrefixFullError)): // not etcd's error, which means that the whole store is full
		return status.Error(codes.ResourceExhausted, prefixFull+err.Error())
	case errors.As(err, &refused):
		return refusedStatus(refused)
	case errors.Is(err, fsm.ErrAnswerTooLarge), errors.Is(err, access.ErrName), errors.Is(err, credentials.ErrPassword), errors.Is(err, credentials.ErrHash):
		return status.Error(codes.InvalidArgument, err.Error())
	case errors.Is(err, access.ErrTooMany), errors.Is(err, command.ErrTooNew), errors.Is(err, node.ErrNoCopy):
		return status.Error(codes.FailedPrecondition, err.Error())
	case errors.As(err, &shared):
		return status.Error(serviceCode(shared.Reason), shared.Detail)
	case errors.As(err, &answered):
		return answeredStatus(answered)
	}
	return status.Error(codes.Unknown, err.Error())
}

// refusedStatus converts a refused membership change.
func refusedStatus(r *node.Refusal) error {
	switch r.Code {
	case api.RefusedNotMember:
		return rpctypes.ErrGRPCMemberNotFound
	case api.RefusedAddressClash:
		return rpctypes.ErrGRPCPeerURLExist
	case api.RefusedLastVoter:
		return rpctypes.ErrGRPCMemberNotEnoughStarted
	case api.RefusedQuorum:
		return rpctypes.ErrGRPCUnhealthy
	}
	return status.Error(codes.FailedPrecondition, r.Detail)
}

// serviceCode returns the gRPC code for a refusal of the service.
func serviceCode(r service.Reason) codes.Code {
	switch r {
	case service.BadCredentials:
		return codes.Unauthenticated
	case service.Forbidden:
		return codes.PermissionDenied
	case service.NotSecured, service.NoRoot:
		return codes.FailedPrecondition
	case service.Busy:
		return codes.Unavailable
	}
	return codes.InvalidArgument
}

// answeredStatus converts an error that the leader returned before the call reached its etcd
// API.
func answeredStatus(e *service.AnswerError) error {
	switch e.Status {
	case http.StatusServiceUnavailable:
		return rpctypes.ErrGRPCNoLeader
	case http.StatusGatewayTimeout:
		return rpctypes.ErrGRPCTimeoutDueToLeaderFail
	case http.StatusUnauthorized:
		return rpctypes.ErrGRPCInvalidAuthToken
	case http.StatusRequestEntityTooLarge:
		return rpctypes.ErrGRPCRequestTooLarge
	}
	return status.Error(codes.Unavailable, e.Error())
}
