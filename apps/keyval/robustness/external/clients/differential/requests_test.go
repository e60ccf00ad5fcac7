//go:build long

package differential

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// compareRequests sends requests for keys, leases, users and roles to all nodes of a cluster, over gRPC
// and JSON. Meanwhile watches run, and the nodes are killed and restarted in turn.
func compareRequests(t *testing.T, etcd string, seed uint64) {
	all := startKeyval(t, false)
	r := newRun(t, seed, 0, startEtcd(t, etcd), all)
	defer r.report()
	for _, n := range all {
		r.openWatches(n, 0)
	}
	for i := range *requests {
		switch phase := i % 1500; phase {
		case 700:
			r.stop(oneOf(r.random, all))
		case 1000:
			r.restart(all)
		}
		if i == *requests/2 {
			r.watchLongValues()
		}
		r.next()
	}
	r.restart(all)
	r.drain()
	r.compareState(client{})
	r.checkExpiry()
}

// compareLarge sends transactions that read a range of 20 MB, and one that compares more than 100,000 keys.
func compareLarge(t *testing.T, etcd string, seed uint64) {
	r := newRun(t, seed, 3, startEtcd(t, etcd), startKeyval(t, false))
	defer r.report()
	send := func(method string, q proto.Message) {
		t.Helper()
		if a := r.send(oneOf(r.random, r.keyval), callOf(method, q), false, client{}); a.err != nil && method != "KV.Txn" {
			t.Fatalf("etcd refuses %s: %v", method, a.err)
		}
	}
	putting := func(key string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}}}
	}
	from, to := []byte("large/"), []byte("large0")
	for _, i := range r.Perm(20) {
		send("KV.Put", &pb.PutRequest{Key: fmt.Appendf(nil, "large/%02d", i), Value: bytes.Repeat([]byte{byte(r.IntN(256))}, 1_000_000)})
	}
	for range 10 {
		q := r.rangeRequest()
		q.Key, q.RangeEnd = from, to
		send("KV.Txn", &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: q}}, putting("a")}})
	}
	send("KV.DeleteRange", &pb.DeleteRangeRequest{Key: from, RangeEnd: to, PrevKv: true})

	// The keys of all comparisons add up, so 1,000 keys are enough.
	for i := range 10 {
		var puts []*pb.RequestOp
		for j := range 100 {
			puts = append(puts, putting(fmt.Sprintf("large/%d/%d", i, j)))
		}
		send("KV.Txn", &pb.TxnRequest{Success: puts})
	}
	exist := &pb.Compare{Key: from, RangeEnd: to, Target: pb.Compare_VERSION, Result: pb.Compare_GREATER, TargetUnion: &pb.Compare_Version{}}
	send("KV.Txn", &pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{exist}, 101), Success: []*pb.RequestOp{putting("b")}})
	r.compareState(client{})
}

// next sends a random request, or changes the watches.
func (r *run) next() {
	r.t.Helper()
	to, json := oneOf(r.random, r.keyval), r.oneIn(6)
	switch n := r.IntN(1000); {
	case n < 800:
		r.send(to, r.data(), json, client{})
	case n < 870:
		r.send(to, r.leasing(), json, client{})
	case n < 950:
		r.send(to, r.access(), json, client{})
	case n < 985:
		r.beginWatch(oneOf(r.random, r.watches), r.newWatch())
	case n < 990:
		w := oneOf(r.random, r.watches)
		if id := int64(r.IntN(12)); w.going[id] != nil && id > 0 {
			r.endWatch(w, id)
		}
	case n < 992:
		r.watchByJSON(to)
	case n < 995:
		r.drain()
	default:
		r.compact(to, json)
	}
}

// compact compacts the history, mostly up to a recent revision.
func (r *run) compact(to *node, json bool) {
	r.t.Helper()
	r.drain() // a lagging watch would miss events
	q := &pb.CompactionRequest{Revision: r.recent(40), Physical: r.oneIn(2)}
	if r.oneIn(5) {
		q.Revision = r.revision + 1
	}
	if a := r.send(to, callOf("KV.Compact", q), json, client{}); a.err == nil {
		r.compacted = q.Revision
	}
}

// stop kills a node, and continues with the others.
func (r *run) stop(n *node) {
	r.t.Helper()
	r.closeWatches(n)
	n.stop()
	others := r.keyval[:0:0]
	for _, other := range r.keyval {
		if other != n {
			other.catchUp(r.t) // waits for a leader
			others = append(others, other)
		}
	}
	r.keyval = others
}

// restart restarts the killed node, if any. Its watches begin at old revisions.
func (r *run) restart(all []*node) {
	r.t.Helper()
	for _, n := range all {
		if !n.Running() {
			n.run(r.t)
			n.restarted = true
			n.catchUp(r.t)
			r.openWatches(n, max(1, r.compacted))
		}
	}
	r.keyval = append(r.keyval[:0:0], all...)
}

// checkExpiry lets a lease expire, and compares the resulting states.
func (r *run) checkExpiry() {
	r.t.Helper()
	const id = 12345
	to := r.keyval[0]
	r.send(to, callOf("Lease.LeaseGrant", &pb.LeaseGrantRequest{ID: id, TTL: 2}), false, client{})
	for _, key := range []string{"lasting/2", "lasting/1"} {
		r.send(to, callOf("KV.Put", &pb.PutRequest{Key: []byte(key), Lease: id}), false, client{})
	}
	there := callOf("KV.Range", &pb.RangeRequest{Key: []byte("lasting/"), RangeEnd: []byte("lasting0")})
	for _, n := range append(r.keyval[:1:1], r.etcd) {
		harness.Await(r.t, "the lease to expire at "+n.ID, func() error {
			a := n.do(r.t.Context(), there, sender{})
			if a.err != nil || a.Message.(*pb.RangeResponse).Count > 0 {
				return fmt.Errorf("got %s, want no keys\n%s", textOf(a), r.again())
			}
			r.revision = a.revision()
			return nil
		})
	}
	r.drain()
	r.compareState(client{})
}
