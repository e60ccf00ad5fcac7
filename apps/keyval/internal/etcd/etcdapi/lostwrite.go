package etcdapi

import (
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
)

// prefixFull begins the message of a write that the limit of a prefix has refused. It must not change: the
// leader replies to a follower with the status alone.
const prefixFull = "quota exceeded: "

// noteLostWrite reports a call that ended with err to Config.OnLostWrite, if it is a write that the
// cluster could not serve.
func (s *Server) noteLostWrite(request any, err error) {
	if reason, refused := whyLost(err); reason != "" && s.OnLostWrite != nil && s.writes(request) {
		s.OnLostWrite(reason, refused)
	}
}

func (s *Server) writes(request any) bool {
	switch r := request.(type) {
	case *pb.PutRequest, *pb.DeleteRangeRequest, *pb.LeaseGrantRequest, *pb.LeaseRevokeRequest:
		return true
	case *pb.TxnRequest:
		c, err := s.txnCommand(r)
		return err == nil && !command.ReadsOnly(c.GetTxn())
	}
	return false
}

// whyLost returns the problem code that the HTTP API has for an error, and whether the write was
// certainly not applied. The code is empty for a client's own mistake.
func whyLost(err error) (reason string, refused bool) {
	switch code := status.Code(err); {
	case sameStatus(err, rpctypes.ErrGRPCNoLeader):
		return api.CodeNoLeader, true
	case sameStatus(err, rpctypes.ErrGRPCNoSpace):
		return api.CodeQuotaExceeded, true
	case sameStatus(err, rpctypes.ErrGRPCRequestTooManyRequests):
		return api.CodeBusy, true
	case sameStatus(err, rpctypes.ErrGRPCStopped):
		return api.CodeShuttingDown, true
	case code == codes.ResourceExhausted && strings.HasPrefix(status.Convert(err).Message(), prefixFull):
		return api.CodePrefixQuotaExceeded, true
	case code == codes.ResourceExhausted:
		return api.CodeTooManyRequests, true
	case code == codes.Unavailable, code == codes.DeadlineExceeded, code == codes.Canceled:
		return api.CodeOutcomeUnknown, false
	case code == codes.Unknown, code == codes.Internal:
		return api.CodeInternal, false
	}
	return "", false
}
