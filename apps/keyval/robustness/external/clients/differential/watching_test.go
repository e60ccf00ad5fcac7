//go:build long

package differential

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// watching is a pair of watch streams, at etcd and at keyval, that get the same requests.
type watching struct {
	at           *node
	etcd, keyval *watchStream
	going        map[int64]*pb.WatchCreateRequest // active watches by ID
	begin        int64                            // the highest start revision among them
}

func (w *watching) both() []*watchStream { return []*watchStream{w.etcd, w.keyval} }

// openWatches opens a stream at a node, with a watch of all keys from a revision on.
func (r *run) openWatches(at *node, from int64) {
	r.t.Helper()
	w := &watching{at: at, etcd: r.etcd.watch(r.t, ""), keyval: at.watch(r.t, ""), going: map[int64]*pb.WatchCreateRequest{}}
	r.watches = append(r.watches, w)
	r.beginWatch(w, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: from, PrevKv: true})
}

// closeWatches ends the streams at a node.
func (r *run) closeWatches(at *node) {
	r.t.Helper()
	r.drain()
	r.watches = slices.DeleteFunc(r.watches, func(w *watching) bool {
		if w.at == at {
			w.etcd.leave()
			w.keyval.leave()
		}
		return w.at == at
	})
}

// beginWatch begins a watch, and returns when both have answered.
func (r *run) beginWatch(w *watching, q *pb.WatchCreateRequest) {
	r.t.Helper()
	w.at.catchUp(r.t)
	if w.at.restarted && q.StartRevision == r.compacted && r.compacted > 0 {
		q.PrevKv = false // after loading a snapshot, a node sends versions that etcd has compacted
	}
	r.history = append(r.history, &sent{len(r.history), w.at.ID, callOf("Watch.Watch", q), answer{}, false})
	r.askWatches(w, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: q}}, func(s *watchStream) int { return s.created })
	id := w.etcd.newest
	if id < 0 {
		return
	}
	if q.StartRevision > 0 && q.StartRevision < r.compacted {
		for _, s := range w.both() {
			r.await(w, s, q, func() bool { return s.ended[id] })
		}
		r.forget(w, id)
		return
	}
	w.going[id] = q
	w.begin = max(w.begin, q.StartRevision)
}

// forget makes etcd release the ID of a watch that it has canceled, because it would otherwise never
// report progress. keyval releases the ID by itself, and does not respond.
func (r *run) forget(w *watching, id int64) {
	r.t.Helper()
	cancel := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}}
	w.etcd.mu.Lock()
	told := len(w.etcd.told[id])
	w.etcd.mu.Unlock()
	if err := w.etcd.Send(cancel); err != nil {
		r.t.Fatal(err)
	}
	r.await(w, w.etcd, cancel, func() bool { return len(w.etcd.told[id]) > told })
	w.etcd.mu.Lock()
	defer w.etcd.mu.Unlock()
	w.etcd.told[id] = w.etcd.told[id][:told]
}

// endWatch cancels a watch that has received all its events.
func (r *run) endWatch(w *watching, id int64) {
	r.t.Helper()
	r.drain()
	delete(w.going, id)
	r.askWatches(w, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}}, func(s *watchStream) int { return s.canceled })
}

// askWatches sends a request to both streams, and waits until each has counted a response.
func (r *run) askWatches(w *watching, q *pb.WatchRequest, count func(*watchStream) int) {
	r.t.Helper()
	for _, s := range w.both() {
		s.mu.Lock()
		before := count(s)
		s.mu.Unlock()
		if err := s.Send(proto.CloneOf(q)); err != nil {
			r.t.Fatal(err)
		}
		r.await(w, s, q, func() bool { return count(s) > before })
	}
}

func (r *run) await(w *watching, s *watchStream, q proto.Message, holds func() bool) {
	r.t.Helper()
	if !s.await(patience, holds) {
		r.unanswered(w, s, q)
	}
}

func (r *run) unanswered(w *watching, s *watchStream, q proto.Message) {
	r.t.Helper()
	at := w.at.ID
	if s == w.etcd {
		at = "etcd"
	}
	r.t.Fatalf("%s does not answer a stream of watches: %v\nrequest: %s\n%s", at, s.failure(), short(q), r.again())
}

// drain waits until all watches have received all events, and compares them.
func (r *run) drain() {
	r.t.Helper()
	begin := int64(0)
	for _, w := range r.watches {
		begin = max(begin, w.begin)
	}
	// A write makes the progress differ from any reported before. No progress is reported before a
	// watch's start revision.
	for first := true; first || r.revision < begin; first = false {
		r.send(oneOf(r.random, r.keyval), callOf("KV.Put", &pb.PutRequest{Key: []byte("a")}), false, client{})
	}
	for _, w := range r.watches {
		w.at.catchUp(r.t)
		for _, s := range w.both() {
			r.awaitProgress(w, s)
		}
		r.compareWatches(w)
	}
}

// awaitProgress waits until the watches of a stream have received all events.
func (r *run) awaitProgress(w *watching, s *watchStream) {
	r.t.Helper()
	ask := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	for late := time.Now().Add(patience); time.Now().Before(late) && s.failure() == nil; {
		if err := s.Send(proto.CloneOf(ask)); err != nil {
			break
		}
		if s.await(20*time.Millisecond, func() bool { return s.progress >= r.revision }) { // etcd drops a request that comes too early
			return
		}
	}
	r.unanswered(w, s, ask)
}

// compareWatches compares what the watches of both streams have received since the last call.
func (r *run) compareWatches(w *watching) {
	r.t.Helper()
	want, got := w.etcd.takeTold(), w.keyval.takeTold()
	ids := maps.Clone(want)
	maps.Copy(ids, got)
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		a, b := want[id], got[id]
		wrong := slices.IndexFunc(slices.Concat(a, b), func(line string) bool { return strings.HasPrefix(line, "!") })
		if slices.Equal(a, b) && wrong < 0 {
			continue
		}
		at := 0
		for at < min(len(a), len(b)) && a[at] == b[at] && a[at][0] != '!' {
			at++
		}
		q := w.going[id]
		if q == nil {
			q = &pb.WatchCreateRequest{}
		}
		r.t.Errorf("watch %d at %s, after %d equal responses and events:\n got %s\nwant %s\nwatch: %s\nthe last changes:\n%s\n%s",
			id, w.at.ID, at, next(b, at), next(a, at), short(q), r.history.about(callOf("Watch.Watch", q), 6), r.again())
	}
}

// next returns a few lines from the given one on.
func next(lines []string, from int) string {
	if from == len(lines) {
		return "nothing more"
	}
	return strings.Join(lines[from:min(len(lines), from+3)], "\n     ")
}

// newWatch returns a request for a watch.
func (r *random) newWatch() *pb.WatchCreateRequest {
	w := &pb.WatchCreateRequest{Key: r.key(), PrevKv: r.oneIn(2), ProgressNotify: r.oneIn(4), Fragment: r.oneIn(4)}
	w.RangeEnd = r.rangeEnd(w.Key)
	switch r.IntN(5) {
	case 0:
		w.StartRevision = max(1, r.recent(100))
	case 1:
		w.StartRevision = r.revision + int64(r.IntN(6))
	case 2:
		w.StartRevision = max(0, r.compacted-1+int64(r.IntN(3)))
	}
	if r.oneIn(25) {
		w.StartRevision = -1
	}
	for _, n := range []int{5, 12} {
		if r.oneIn(n) {
			w.Filters = append(w.Filters, pb.WatchCreateRequest_FilterType(r.IntN(2)))
		}
	}
	if r.oneIn(8) {
		w.WatchId = int64(r.IntN(12))
	}
	return w
}

// watchLongValues makes a watch catch up on more data than fits into one message. The last revision
// alone exceeds that size.
func (r *run) watchLongValues() {
	r.t.Helper()
	q := &pb.WatchCreateRequest{Key: []byte("long/"), RangeEnd: []byte("long0"), StartRevision: r.revision + 1, PrevKv: true, Fragment: true}
	for i := range 10 {
		r.send(oneOf(r.random, r.keyval), callOf("KV.Put", &pb.PutRequest{Key: fmt.Appendf(nil, "long/%d", i), Value: r.longValue()}), false, client{})
	}
	r.beginWatch(oneOf(r.random, r.watches), q)
	r.send(oneOf(r.random, r.keyval), callOf("KV.DeleteRange", &pb.DeleteRangeRequest{Key: q.Key, RangeEnd: q.RangeEnd}), false, client{})
}

// watchByJSON compares the latest changes as a JSON watch reports them.
func (r *run) watchByJSON(at *node) {
	r.t.Helper()
	q := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: max(2, r.compacted, r.recent(50)), PrevKv: r.oneIn(2)}
	if q.StartRevision > r.revision {
		return // it would receive nothing
	}
	at.catchUp(r.t)
	c := callOf("Watch.Watch", &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: q}})
	events := func(n *node) (lines []string) {
		ctx, cancel := context.WithTimeout(r.t.Context(), patience)
		defer cancel()
		err := n.eachJSON(ctx, c, "", func(m proto.Message) bool {
			newest := int64(0)
			for _, e := range m.(*pb.WatchResponse).Events {
				lines, newest = append(lines, short(e)), e.Kv.ModRevision
			}
			return newest < r.revision
		})
		if err != nil {
			lines = append(lines, err.Error())
		}
		return lines
	}
	if want, got := events(r.etcd), events(at); !slices.Equal(got, want) {
		r.t.Errorf("a watch by JSON at %s:\n got %s\nwant %s\nwatch: %s\n%s", at.ID, strings.Join(got, "\n     "), strings.Join(want, "\n     "), short(q), r.again())
	}
}

// watchAs compares whether a user may create a watch.
func (r *run) watchAs(by client, at *node) {
	r.t.Helper()
	q := r.newWatch()
	if d := knownBefore(r, callOf("Watch.Watch", q), by); d != nil {
		r.allowed[d.what]++
		return
	}
	begin := func(n *node, token string) string {
		s := n.watch(r.t, token)
		defer s.leave()
		if err := s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: proto.CloneOf(q)}}); err != nil {
			return err.Error()
		}
		if !s.await(patience, func() bool { return s.created > 0 }) {
			return fmt.Sprintf("no answer: %v", s.failure())
		}
		return s.takeTold()[s.newest][0]
	}
	at.catchUp(r.t)
	if want, got := begin(r.etcd, by.etcd), begin(at, by.keyval); got != want {
		r.t.Errorf("a watch at %s%s:\n got %s\nwant %s\nwatch: %s\n%s", at.ID, as(by), got, want, short(q), r.again())
	}
}
