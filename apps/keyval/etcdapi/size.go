package etcdapi

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

// initialValue is how large a value can be until somebody changes the setting max_value_bytes.
const initialValue = 1 << 20

// mostValue is how large somebody can let it be.
const mostValue = 32 << 20

// maxMessage is how long a request may get, and a response before it is sent in fragments, to those who
// ask for that.
func (s *Server) maxMessage() int { return max(maxRequest, s.node.Limits().Value) + maxOverhead }

// defaults is what nodes offer since a later release.
type defaults interface {
	HasDefault(setting string) bool
}

// allowLarger raises the cluster's limit of a value to what etcd takes, if c has one that needs it and
// the limit was never set. It is a setting and no other default, which replicas would not share
// with those of earlier releases. It says whether the values of c fit now.
func (s *Server) allowLarger(ctx context.Context, c *commandpb.Command) bool {
	const setting = "max_value_bytes"
	n := largestValue(c.GetWrite().GetMutations(), c.GetTxn())
	if n <= initialValue || n > maxRequest {
		return false
	}
	if d, tells := s.node.(defaults); s.node.Limits().Value != initialValue || tells && !d.HasDefault(setting) {
		return n <= s.node.Limits().Value // another request may have raised it
	}
	// The state decides: an administrator's change may be on its way.
	r, err := s.node.Propose(ctx, command.ConfigureDefaults(&commandpb.Settings{MaxValueBytes: proto.Uint64(maxRequest)}))
	if err != nil || r.Err != nil {
		return false
	}
	if s.node.Limits().Value == maxRequest {
		s.Logger.Info("a client of etcd's API wrote a value above 1 MiB: the cluster takes values of up to 1.5 MiB now, as etcd does", "setting", setting)
	}
	return n <= s.node.Limits().Value
}

// largestValue is the length of the longest value that is put.
func largestValue(mutations []*commandpb.Mutation, t *commandpb.Txn) (n int) {
	for _, m := range mutations {
		n = max(n, len(m.GetPut()))
	}
	for _, o := range slices.Concat(t.GetSuccess(), t.GetFailure()) {
		n = max(n, len(o.GetMutation().GetPut()), largestValue(nil, o.GetTxn()))
	}
	return n
}
