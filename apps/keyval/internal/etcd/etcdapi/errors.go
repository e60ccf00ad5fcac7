package etcdapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

// finerErrors are the errors for which etcd has a more exact text than for their code. The first match wins.
var finerErrors = []struct{ is, as error }{
	{node.ErrUnknownOutcome, rpctypes.ErrGRPCTimeoutDueToLeaderFail},
	{context.Canceled, rpctypes.ErrGRPCCanceled},
	{context.DeadlineExceeded, rpctypes.ErrGRPCTimeout},
	{fsm.ErrLeaseExists, rpctypes.ErrGRPCLeaseExist},
	{fsm.ErrTTL, rpctypes.ErrGRPCLeaseTTLTooLarge},
	{service.ErrUnauthenticated, rpctypes.ErrGRPCUserEmpty},
	{service.ErrCertificate, rpctypes.ErrGRPCPermissionDenied},
	{access.ErrUserGone, rpctypes.ErrGRPCInvalidAuthToken},
}

// etcdErrors maps codes to their etcd equivalents, whose texts clients compare.
var etcdErrors = map[string]error{
	api.CodeNoLeader:             rpctypes.ErrGRPCNoLeader,
	api.CodeNotLeader:            rpctypes.ErrGRPCNoLeader,
	api.CodeNotCaughtUp:          rpctypes.ErrGRPCNoLeader,
	api.CodeTooStale:             rpctypes.ErrGRPCNoLeader,
	api.CodeLeaderUnreachable:    rpctypes.ErrGRPCNoLeader,
	api.CodeLeaderAddressUnknown: rpctypes.ErrGRPCNoLeader,
	api.CodeBadGateway:           rpctypes.ErrGRPCNoLeader,
	api.CodeUnsupportedHeader:    rpctypes.ErrGRPCNoLeader, // the call cannot be forwarded
	api.CodeBusy:                 rpctypes.ErrGRPCRequestTooManyRequests,
	api.CodeShuttingDown:         rpctypes.ErrGRPCStopped,

	api.CodeEmptyKey:          rpctypes.ErrGRPCEmptyKey,
	api.CodeKeyNotFound:       rpctypes.ErrGRPCKeyNotFound,
	api.CodeLeaseNotFound:     rpctypes.ErrGRPCLeaseNotFound,
	api.CodeValueTooLarge:     rpctypes.ErrGRPCRequestTooLarge,
	api.CodeTooManyOperations: rpctypes.ErrGRPCTooManyOps,
	api.CodeQuotaExceeded:     rpctypes.ErrGRPCNoSpace,
	api.CodeCompacted:         rpctypes.ErrGRPCCompacted,
	api.CodeFutureRevision:    rpctypes.ErrGRPCFutureRev,

	api.CodeUnauthorized:       rpctypes.ErrGRPCInvalidAuthToken,
	api.CodeForbidden:          rpctypes.ErrGRPCPermissionDenied,
	api.CodeUserNotFound:       rpctypes.ErrGRPCUserNotFound,
	api.CodeUserExists:         rpctypes.ErrGRPCUserAlreadyExist,
	api.CodeRoleNotFound:       rpctypes.ErrGRPCRoleNotFound,
	api.CodeRoleExists:         rpctypes.ErrGRPCRoleAlreadyExist,
	api.CodePermissionNotFound: rpctypes.ErrGRPCPermissionNotGranted,
	api.CodeInvalidPermission:  rpctypes.ErrGRPCInvalidAuthMgmt,
	api.CodeRootRole:           rpctypes.ErrGRPCInvalidAuthMgmt,
	api.CodeNoRoot:             rpctypes.ErrGRPCInvalidAuthMgmt,

	api.RefusedNotMember:    rpctypes.ErrGRPCMemberNotFound,
	api.RefusedAddressClash: rpctypes.ErrGRPCPeerURLExist,
	api.RefusedLastVoter:    rpctypes.ErrGRPCMemberNotEnoughStarted,
	api.RefusedQuorum:       rpctypes.ErrGRPCUnhealthy,
}

// grpcCodes is for the errors that keep keyval's text: a [service.Error], and those that etcd does not have.
var grpcCodes = map[string]codes.Code{
	api.CodeUnauthorized:      codes.Unauthenticated,
	api.CodeForbidden:         codes.PermissionDenied,
	api.CodeBusy:              codes.Unavailable,
	api.CodeTooManyRequests:   codes.ResourceExhausted,
	api.CodeTooManyAttempts:   codes.ResourceExhausted,
	api.CodeUnsupportedHeader: codes.InvalidArgument,
	api.CodeNotFound:          codes.InvalidArgument,
	api.CodeAnswerTooLarge:    codes.InvalidArgument,
	api.CodeInvalidName:       codes.InvalidArgument,
	api.CodeInvalidPassword:   codes.InvalidArgument,
	api.CodeNotSecured:        codes.FailedPrecondition,
	api.CodeNoRoot:            codes.FailedPrecondition,
	api.CodeTooMany:           codes.FailedPrecondition,
	api.CodeUpgradeFirst:      codes.FailedPrecondition,
}

// asStatus converts an error to the gRPC status that the client receives.
func asStatus(err error) error {
	if err == nil {
		return nil
	}
	if _, is := err.(interface{ GRPCStatus() *status.Status }); is {
		return err
	}
	for _, k := range finerErrors {
		if errors.Is(err, k.is) {
			return k.as
		}
	}
	code := service.ProblemOf(err).Code
	grpcCode := cmp.Or(grpcCodes[code], codes.Unknown)
	var shared *service.Error
	var refused *node.Refusal
	var answered *service.AnswerError
	switch {
	case errors.As(err, &shared):
		return status.Error(grpcCode, shared.Detail)
	case etcdErrors[code] != nil:
		return etcdErrors[code]
	case code == api.CodePrefixQuotaExceeded: // not etcd's error, which means that the whole store is full
		return status.Error(codes.ResourceExhausted, prefixFull+err.Error())
	case errors.As(err, &refused):
		return status.Error(codes.FailedPrecondition, refused.Detail)
	case errors.Is(err, node.ErrNoCopy):
		return status.Error(codes.FailedPrecondition, err.Error())
	case errors.As(err, &answered):
		return answeredStatus(answered)
	}
	return status.Error(grpcCode, err.Error())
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
