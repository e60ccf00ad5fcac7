//go:build long

package differential

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	objects = 1000
	readers = 2
	writers = 4
	// lists is the number of lists that each reader makes.
	lists = 40
	// followed is the minimum number of changes that it then watches.
	followed = 20
)

// checkLists lists objects while other clients change them, as the Kubernetes API server does. A list
// must contain all writes up to its revision, and a watch from the next revision all later ones. etcd
// must pass too, which validates the test.
func checkLists(t *testing.T, etcd string, seed uint64) {
	t.Run("etcd", func(t *testing.T) { listWhileOthersWrite(t, seed, []*node{startEtcd(t, etcd)}) })
	t.Run("keyval", func(t *testing.T) { listWhileOthersWrite(t, seed, startKeyval(t, false)) })
}

func listWhileOthersWrite(t *testing.T, seed uint64, nodes []*node) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	p := &pods{t: t, ctx: ctx, nodes: nodes}
	first := newRandom(seed, 10)
	p.create(first)
	var reading, writing sync.WaitGroup
	var done atomic.Bool
	for i := range writers {
		r := newRandom(seed, uint64(20+i))
		writing.Go(func() {
			for !done.Load() {
				p.change(r)
			}
		})
	}
	found := make([][]*listing, readers)
	for i := range found {
		r := newRandom(seed, uint64(30+i))
		reading.Go(func() {
			for range lists {
				if l := p.list(r); l != nil {
					found[i] = append(found[i], l)
				}
			}
		})
	}
	reading.Wait()
	done.Store(true)
	writing.Wait()

	newest := int64(0)
	for newest == 0 && ctx.Err() == nil {
		newest = p.put(first, 0)
	}
	all := p.watch(nodes[0], 1, func(changes []change) bool { return changes[len(changes)-1].revision >= newest })
	check(t, all, slices.Concat(found...), p.written)
	t.Logf("%d lists during %d changes", readers*lists, len(all)-objects)
}

// pods are the objects of a cluster.
type pods struct {
	t     *testing.T
	ctx   context.Context //nolint:containedctx // bounds the test
	nodes []*node

	mu      sync.Mutex
	written []change // acknowledged changes
}

// The range of all objects.
var podsFrom, podsTo = []byte("/registry/pods/"), []byte("/registry/pods0")

func pod(i int) []byte { return fmt.Appendf(nil, "%s%04d", podsFrom, i) }

// change is a watch event for one key.
type change struct {
	revision int64
	key      string
	deleted  bool
}

// create writes all objects, many at each revision.
func (p *pods) create(r *random) {
	const atOnce = 100
	for i := 0; i < objects; i += atOnce {
		t := &pb.TxnRequest{}
		for j := range atOnce {
			t.Success = append(t.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: newPod(i + j)}})
		}
		p.write(r, callOf("KV.Txn", t))
	}
}

func newPod(i int) *pb.PutRequest { return &pb.PutRequest{Key: pod(i), Value: make([]byte, 1000)} }

// put writes an object, and returns the revision.
func (p *pods) put(r *random, i int) int64 {
	return p.write(r, callOf("KV.Put", newPod(i)), pod(i))
}

// change puts an object, deletes one, or puts two at one revision.
func (p *pods) change(r *random) {
	i, j := r.IntN(objects), r.IntN(objects)
	switch {
	case r.oneIn(10):
		p.write(r, callOf("KV.DeleteRange", &pb.DeleteRangeRequest{Key: pod(i)}))
	case i != j && r.oneIn(5):
		t := &pb.TxnRequest{}
		for _, n := range []int{i, j} {
			t.Success = append(t.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: newPod(n)}})
		}
		p.write(r, callOf("KV.Txn", t), pod(i), pod(j))
	default:
		p.put(r, i)
	}
}

// write sends a change to a node, and records the keys that it puts.
func (p *pods) write(r *random, c call, puts ...[]byte) int64 {
	a := oneOf(r, p.nodes).do(p.ctx, c, sender{})
	if a.err != nil { // it may have been carried out
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, key := range puts {
		p.written = append(p.written, change{revision: a.revision(), key: string(key)})
	}
	return a.revision()
}

// listing is what a client sees when it lists all objects and then watches them.
type listing struct {
	how      string
	revision int64            // reported by the list
	objects  map[string]int64 // the revision of each
	next     []change         // from the next revision on
}

// list lists all objects in one of several ways. It returns nil if a node refuses because the cluster has no leader.
func (p *pods) list(r *random) *listing {
	at := oneOf(r, p.nodes)
	method := oneOf(r, []string{"KV.RangeStream", "KV.RangeStream", "KV.Range"})
	q := &pb.RangeRequest{Key: podsFrom, RangeEnd: podsTo, Serializable: r.oneIn(4), KeysOnly: r.oneIn(4)}
	if method == "KV.Range" {
		q.Limit = oneOf(r, []int64{0, 100, 300})
	}
	l := &listing{how: fmt.Sprintf("%s at %s: %s", method, at.ID, short(q)), objects: map[string]int64{}}
	for {
		a := at.do(p.ctx, callOf(method, q), sender{})
		if a.err != nil {
			if isRefusal(a.err) {
				p.t.Errorf("%s: %v", l.how, a.err)
			}
			return nil
		}
		page, _ := a.Message.(*pb.RangeResponse)
		if streamed, is := a.Message.(*pb.RangeStreamResponse); is {
			page = streamed.RangeResponse
		}
		if l.revision == 0 {
			l.revision = page.Header.Revision
		}
		for _, kv := range page.Kvs {
			l.objects[string(kv.Key)] = kv.ModRevision
		}
		if !page.More {
			break
		}
		q.Key, q.Revision = append(slices.Clone(page.Kvs[len(page.Kvs)-1].Key), 0), l.revision
	}
	l.next = p.watch(oneOf(r, p.nodes), l.revision+1, func(changes []change) bool { return len(changes) >= followed })
	return l
}

// watch returns the changes from a revision on, until it has enough.
func (p *pods) watch(at *node, from int64, enough func([]change) bool) (changes []change) {
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	stream, err := pb.NewWatchClient(at.Conn).Watch(ctx)
	if err == nil {
		err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: podsFrom, RangeEnd: podsTo, StartRevision: from},
		}})
	}
	for err == nil && (len(changes) == 0 || !enough(changes)) {
		var r *pb.WatchResponse
		if r, err = stream.Recv(); err != nil {
			break
		}
		if r.Canceled {
			err = fmt.Errorf("canceled: %s", short(r))
		}
		for _, e := range r.Events {
			changes = append(changes, change{e.Kv.ModRevision, string(e.Kv.Key), e.Type == mvccpb.Event_DELETE})
		}
	}
	if err != nil {
		p.t.Errorf("a watch at %s from revision %d on ends after %d changes: %v", at.ID, from, len(changes), err)
	}
	return changes
}

// check compares the lists and the acknowledged writes with the complete sequence of changes.
func check(t *testing.T, all []change, found []*listing, written []change) {
	t.Helper()
	happened := map[change]bool{}
	for _, c := range all {
		happened[c] = true
	}
	for _, c := range written {
		if !happened[c] {
			t.Errorf("%s was written at revision %d, and no watch tells of it", c.key, c.revision)
		}
	}
	slices.SortFunc(found, func(a, b *listing) int { return int(a.revision - b.revision) })
	state, at, wrong := map[string]int64{}, 0, 0
	for _, l := range found {
		for ; at < len(all) && all[at].revision <= l.revision; at++ {
			if state[all[at].key] = all[at].revision; all[at].deleted {
				delete(state, all[at].key)
			}
		}
		if what := l.differs(state, all[at:]); what != "" {
			if wrong++; wrong <= 3 {
				t.Errorf("a list of revision %d %s\n%s", l.revision, what, l.how)
			}
		}
	}
	if wrong > 0 {
		t.Errorf("%d of %d lists are wrong", wrong, len(found))
	}
}

// differs describes how a list differs from the objects at its revision, or its watch from the later
// changes.
func (l *listing) differs(state map[string]int64, next []change) string {
	var wrong []string
	for i := range objects {
		if key := string(pod(i)); l.objects[key] != state[key] {
			wrong = append(wrong, fmt.Sprintf("%s: got revision %d, want %d", key, l.objects[key], state[key]))
		}
	}
	if len(wrong) > 0 {
		return fmt.Sprintf("has %d wrong objects (0 is none):\n%s", len(wrong), strings.Join(wrong[:min(3, len(wrong))], "\n"))
	}
	for i, got := range l.next {
		if i == len(next) || got != next[i] {
			return fmt.Sprintf("is followed by a watch whose change %d is wrong:\n got %v\nwant %v", i, got, next[i:min(i+1, len(next))])
		}
	}
	return ""
}
