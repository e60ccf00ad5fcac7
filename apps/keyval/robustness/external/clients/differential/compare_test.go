//go:build long

package differential

import (
	"bytes"
	"cmp"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// same reports whether two answers to a request are equal, except for what differs between any two
// clusters.
func same(c call, want, got answer) bool {
	if want.err != nil || got.err != nil {
		a, b := status.Convert(want.err), status.Convert(got.err)
		return a.Code() == b.Code() && a.Message() == b.Message()
	}
	a, b := proto.Clone(want.Message), proto.Clone(got.Message)
	normalize(c.request, a)
	normalize(c.request, b)
	return proto.Equal(a, b)
}

// normalize removes the parts of an answer that differ between any two clusters: the responding member,
// a lease's remaining seconds, and any order that the request leaves unspecified.
func normalize(request, answer proto.Message) {
	eachMessage(answer.ProtoReflect(), func(m protoreflect.Message) {
		if h, ok := m.Interface().(*pb.ResponseHeader); ok {
			h.ClusterId, h.MemberId, h.RaftTerm = 0, 0, 0
		}
	})
	switch answer := answer.(type) {
	case *pb.RangeResponse:
		normalizeRange(request.(*pb.RangeRequest), answer)
	case *pb.TxnResponse:
		normalizeTxn(request.(*pb.TxnRequest), answer)
	case *pb.LeaseTimeToLiveResponse:
		answer.TTL = min(answer.TTL, 1)
		slices.SortFunc(answer.Keys, bytes.Compare)
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(answer.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	case *pb.AuthRoleGetResponse:
		slices.SortFunc(answer.Perm, func(a, b *authpb.Permission) int {
			return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.RangeEnd, b.RangeEnd))
		})
	}
}

func normalizeTxn(request *pb.TxnRequest, answer *pb.TxnResponse) {
	operations := request.Success
	if !answer.Succeeded {
		operations = request.Failure
	}
	for i, o := range operations[:min(len(operations), len(answer.Responses))] {
		one := answer.Responses[i]
		if read := one.GetResponseRange(); read != nil && o.GetRequestRange() != nil {
			normalizeRange(o.GetRequestRange(), read)
		}
		if nested := one.GetResponseTxn(); nested != nil && o.GetRequestTxn() != nil {
			normalizeTxn(o.GetRequestTxn(), nested)
		}
	}
}

// normalizeRange sorts keys that tie in the request's order by key. If a limit cuts off some of them,
// which ones is unspecified.
func normalizeRange(request *pb.RangeRequest, answer *pb.RangeResponse) {
	rank := rankOf(request.SortTarget)
	if rank == nil {
		return
	}
	for from := 0; from < len(answer.Kvs); {
		to := from + 1
		for to < len(answer.Kvs) && rank(answer.Kvs[from], answer.Kvs[to]) == 0 {
			to++
		}
		equal := answer.Kvs[from:to]
		slices.SortFunc(equal, func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
		if to == len(answer.Kvs) && answer.More {
			for i := range equal {
				equal[i] = &mvccpb.KeyValue{}
			}
		}
		from = to
	}
}

// rankOf returns a comparison by the request's sort target, or nil if the target is the key.
func rankOf(target pb.RangeRequest_SortTarget) func(a, b *mvccpb.KeyValue) int {
	switch target {
	case pb.RangeRequest_VERSION:
		return func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.Version, b.Version) }
	case pb.RangeRequest_CREATE:
		return func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) }
	case pb.RangeRequest_MOD:
		return func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.ModRevision, b.ModRevision) }
	case pb.RangeRequest_VALUE:
		return func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Value, b.Value) }
	}
	return nil
}

// eachMessage visits m and the messages in it.
func eachMessage(m protoreflect.Message, visit func(protoreflect.Message)) {
	visit(m)
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil:
		case f.IsList():
			for i := range v.List().Len() {
				eachMessage(v.List().Get(i).Message(), visit)
			}
		default:
			eachMessage(v.Message(), visit)
		}
		return true
	})
}
