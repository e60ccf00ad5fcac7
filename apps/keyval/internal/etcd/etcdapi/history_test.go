package etcdapi

import (
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// A watch can resume at the revision of a client's last compaction, even if more than the default 64
// MiB of history follows it. The client's first compaction names a revision that the default limit has
// already discarded.
func TestHistoryIsRetainedSinceLastCompaction(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		n := w.leader()
		large := &pb.PutRequest{Key: []byte("large"), Value: slices.Repeat([]byte{1}, 1<<20)}
		churn := func() {
			for range 66 {
				must[any](t)(n.Put(t.Context(), large))
			}
		}
		n.put(t, "a=1")
		n.put(t, "a=2")
		churn()
		if _, err := n.Compact(t.Context(), &pb.CompactionRequest{Revision: 3}); !sameStatus(err, rpctypes.ErrGRPCCompacted) {
			t.Fatalf("got %v, want %v", err, rpctypes.ErrGRPCCompacted)
		}
		n.put(t, "a=3") // revision 70
		churn()
		s := n.watch(t, t.Context())
		s.create(since(70))
		s.want("the watch", "0 at 136 created", "0 at 136, a=3 2/70 v3")

		n.compact(t, 70)
		if r, err := n.Range(t.Context(), &pb.RangeRequest{Key: []byte("a"), Revision: 70}); err != nil || r.Count != 1 {
			t.Errorf("at the compacted revision: got %v, %v, want the key", r, err)
		}
	})
}
