package etcdapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/watch"
)

// A watch first confirms its creation, and then delivers each revision once and in full, from the
// requested revision on. The header has the revision up to which the watch is complete.
func TestWatch(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		n := w.leader()
		n.put(t, "a=1")        // at revision 2
		n.put(t, "a=2", "b=1") // 3
		s := n.watch(t, t.Context())
		s.create(key("a"))
		s.want("from now on", "0 at 3 created")
		s.create(since(3))
		s.want("from a revision on", "1 at 3 created", "1 at 3, a=2 2/3 v2")
		s.create(&pb.WatchCreateRequest{RangeEnd: []byte{0}, StartRevision: 1})
		s.want("all keys", "2 at 3 created", "2 at 3, a=1 2/2 v1, a=2 2/3 v2, b=1 3/3 v1")
		s.cancel(1)
		s.want("canceled", "1 at 3 canceled")
		s.cancel(1)
		s.want("canceled again")
		s.cancel(2)
		s.want("canceled", "2 at 3 canceled")
		n.put(t, "b=2") // 4
		s.want("a change elsewhere")
		n.drop(t, "a", "") // 5
		s.want("a deletion", "0 at 5, a= 0/5 v0 deleted")
		s.create(since(8))
		s.want("from a future revision", "3 at 5 created")
		n.put(t, "a=3") // 6
		s.want("before that revision", "0 at 6, a=3 6/6 v1")
		n.put(t, "b=3") // 7
		n.put(t, "a=4") // 8
		s.want("at that revision", "0 at 8, a=4 6/8 v2", "3 at 8, a=4 6/8 v2")
	})
}

// A watch gets the ID that the client chose, or the next free one. An invalid watch is rejected with
// etcd's reason.
func TestWatchIDsAndInvalidRequests(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		s := w.leader().watch(t, t.Context())
		for _, test := range []struct {
			name, want string
			request    *pb.WatchCreateRequest
		}{
			{"a chosen ID", "1 at 1 created", &pb.WatchCreateRequest{Key: []byte("a"), WatchId: 1}},
			{"the first free one", "0 at 1 created", key("a")},
			{"the next free one", "2 at 1 created", key("a")},
			{"one that is taken", "-1 at 1 created canceled mvcc: duplicate watch ID provided on the WatchStream", &pb.WatchCreateRequest{Key: []byte("a"), WatchId: 2}},
			{"an empty range", "-1 at 1 created canceled mvcc: watcher range is empty", &pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("a")}},
			{"a negative revision", "-1 at 1 created canceled etcdserver: mvcc: required revision has been compacted", since(-1)},
		} {
			s.create(test.request)
			s.want(test.name, test.want)
		}
	})
}

func TestWatchFiltersAndPreviousVersions(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		n, one := w.leader(), key("a")
		one.PrevKv = true
		s := n.watch(t, t.Context())
		s.create(one)
		s.create(&pb.WatchCreateRequest{Key: []byte("a"), Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}})
		s.create(&pb.WatchCreateRequest{Key: []byte("a"), Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE}})
		s.want("created", "0 at 1 created", "1 at 1 created", "2 at 1 created")
		n.put(t, "a=1") // 2
		s.want("created", "0 at 2, a=1 2/2 v1", "2 at 2, a=1 2/2 v1")
		n.put(t, "a=2") // 3
		s.want("changed", "0 at 3, a=2 2/3 v2 was a=1 2/2 v1", "2 at 3, a=2 2/3 v2")
		n.drop(t, "a", "") // 4
		s.want("deleted", "0 at 4, a= 0/4 v0 deleted was a=2 2/3 v2", "1 at 4, a= 0/4 v0 deleted")
	})
}

// A transaction may put a key and then delete all keys. The deletion's previous version is the one from
// before the transaction, because no client could see the intermediate one.
func TestWatchPrevKVPredatesTransaction(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		n, all := w.leader(), &pb.WatchCreateRequest{Key: []byte("a"), RangeEnd: []byte{0}, PrevKv: true}
		s := n.watch(t, t.Context())
		s.create(all)
		s.want("begun", "0 at 1 created")
		n.put(t, "a=1") // 2
		s.want("put", "0 at 2, a=1 2/2 v1")
		put := func(key string) *pb.RequestOp {
			return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte("2")}}}
		}
		must[*pb.TxnResponse](t)(n.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{
			put("a"), put("b"),
			{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte{0}}}},
		}})) // 3
		s.want("put and deleted", "0 at 3, a=2 2/3 v2 was a=1 2/2 v1, b=2 3/3 v1, a= 0/3 v0 deleted was a=1 2/2 v1, b= 0/3 v0 deleted")
	})
}

func TestFirstRevisionHasNoPrevKV(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		n, r := w.leader(), since(1)
		must[*pb.TxnResponse](t)(n.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("a"), Value: []byte("1")}}},
			{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("a"), RangeEnd: []byte{0}}}},
		}}))
		n.put(t, "a=later")
		s := n.watch(t, t.Context())
		r.PrevKv = true
		s.create(r)
		s.want("replayed", "0 at 3 created", "0 at 3, a=1 2/2 v1, a= 0/2 v0 deleted, a=later 3/3 v1")
	})
}

// A watch cannot start before the compacted revision. An event at that revision has no previous
// version, even though earlier watches reported one.
func TestWatchAtCompactedRevision(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		n := w.leader()
		for i := range 4 {
			n.put(t, fmt.Sprint("a=", i)) // from revision 2 to 5
		}
		with := func(revision int64) *pb.WatchCreateRequest {
			r := since(revision)
			r.PrevKv = true
			return r
		}
		s := n.watch(t, t.Context())
		s.create(with(4))
		s.want("before", "0 at 5 created", "0 at 5, a=2 2/4 v3 was a=1 2/3 v2, a=3 2/5 v4 was a=2 2/4 v3")
		n.compact(t, 4)
		s.create(with(4))
		s.want("from the compacted revision on", "1 at 5 created", "1 at 5, a=2 2/4 v3, a=3 2/5 v4 was a=2 2/4 v3")
		s.create(with(3))
		s.want("from the one before it", "2 at 5 created", "2 at 5 canceled compacted 4")
		n.put(t, "a=4") // 6
		s.want("afterwards", "0 at 6, a=4 2/6 v5 was a=3 2/5 v4", "1 at 6, a=4 2/6 v5 was a=3 2/5 v4")
	})
}

// Only a compaction through etcd's API hides the previous version, and it does so at every node.
func TestWatchReportsPrevKVAtStartOfHistory(t *testing.T) {
	purge := command.Purge([]byte("secret"), []byte("secret\x00"))
	var backup bytes.Buffer
	for name, cut := range map[string]func(*virtualNode) []*commandpb.Command{
		"purge":      func(*virtualNode) []*commandpb.Command { return []*commandpb.Command{purge} },
		"compaction": func(*virtualNode) []*commandpb.Command { return []*commandpb.Command{command.Compact(3)} },
		"limit": func(*virtualNode) []*commandpb.Command {
			return []*commandpb.Command{command.Configure(&commandpb.Settings{HistoryRevisions: new(uint64(1))})}
		},
		"restore": func(n *virtualNode) []*commandpb.Command {
			snapshot := n.State().Backup()
			defer snapshot.Release()
			size := must[int64](t)(snapshot.WriteTo(&backup))
			return []*commandpb.Command{command.StageBackup(1, 0, backup.Bytes()), command.RestoreBackup(1, uint64(size), false)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 2, func(t *testing.T, w *virtualCluster) {
				n := w.leader()
				for _, pair := range []string{"a=1", "secret=1", "secret=2"} {
					n.put(t, pair)
				}
				for _, c := range cut(n) {
					if r, err := n.Propose(t.Context(), c); err != nil || r.Err != nil {
						t.Fatal(err, r.Err)
					}
				}
				next := etcdRevision(n.Revision()) + 1
				wantAll := func(previous string) {
					t.Helper()
					for _, n := range w.nodes {
						must[any](t)(n.Range(t.Context(), &pb.RangeRequest{Key: []byte("a")})) // catches up
						s, r := n.watch(t, t.Context()), since(next)
						r.PrevKv = true
						s.create(r)
						s.want("the next change", fmt.Sprintf("0 at %d created", next), fmt.Sprintf("0 at %d, a=%s", next, previous))
					}
				}
				n.put(t, "a=2")
				wantAll(fmt.Sprintf("2 2/%d v2 was a=1 2/2 v1", next))
				if name != "limit" {
					n.put(t, "a=3")
					next++
					n.compact(t, next)
					wantAll(fmt.Sprintf("3 2/%d v3", next))
				}
			})
		})
	}
}

// Compacting up to the first write discards nothing, but counts as a compaction, as in etcd. All
// members know about it, including those that join later.
func TestCompactionToFirstWrite(t *testing.T) {
	virtual(t, 2, func(t *testing.T, w *virtualCluster) {
		w.leader().put(t, "a=1") // at revision 2
		asked := w.follower()
		for revision := range int64(3) {
			asked.compact(t, revision)
			w.start(fmt.Sprint("late", revision), false)
			for _, n := range w.nodes {
				n.wantCompacted(t, revision)
			}
		}
		for _, n := range w.nodes {
			s := n.watch(t, t.Context())
			s.create(since(1))
			s.want("before", "0 at 2 created", "0 at 2 canceled compacted 2")
			s.create(since(2))
			s.want("from the write on", "1 at 2 created", "1 at 2, a=1 2/2 v1")
		}
	})
}

// wantCompacted checks a node's responses after a compaction to the given revision. The first write
// must have been at revision 2.
func (n *virtualNode) wantCompacted(t *testing.T, to int64) {
	t.Helper()
	for revision := range to + 1 {
		if _, err := n.Compact(t.Context(), &pb.CompactionRequest{Revision: revision}); !sameStatus(err, rpctypes.ErrGRPCCompacted) {
			t.Errorf("%s compacts to %d again, behind %d: got %v", n.ID(), revision, to, err)
		}
	}
	for revision := int64(1); revision <= 2; revision++ {
		var want error
		if revision < to {
			want = rpctypes.ErrGRPCCompacted
		}
		if _, err := n.Range(t.Context(), &pb.RangeRequest{Key: []byte("a"), Revision: revision}); !sameStatus(err, want) {
			t.Errorf("%s reads at revision %d, compacted to %d: got %v, want %v", n.ID(), revision, to, err, want)
		}
	}
	if r, err := n.server.HashKV(t.Context(), &pb.HashKVRequest{}); err != nil || r.CompactRevision != to {
		t.Errorf("%s reports the compacted revision %d in HashKV, %v, want %d", n.ID(), r.GetCompactRevision(), err, to)
	}
}

// A revision is sent in one response or, if the client asks, in consecutive fragments within the size
// limit.
func TestWatchFragmentsLargeRevisions(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		const keys = 100
		n := w.leader()
		value := strings.Repeat("v", 60<<10)
		for i := range keys {
			n.put(t, fmt.Sprintf("%03d=%s", i, value))
		}
		for _, fragment := range []bool{false, true} {
			stream, err := pb.NewWatchClient(n.conn).Watch(t.Context(), grpc.MaxCallRecvMsgSize(1<<30))
			if err != nil {
				t.Fatal(err)
			}
			err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
				Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true, Fragment: fragment,
			}}})
			if err != nil {
				t.Fatal(err)
			}
			if r, err := stream.Recv(); err != nil || !r.Created {
				t.Fatalf("got %v, %v", r, err)
			}
			n.drop(t, "\x00", "\x00")
			events, responses := 0, 0
			for more := true; more; responses++ {
				r, err := stream.Recv()
				if err != nil {
					t.Fatal(err)
				}
				size := 0
				for _, e := range r.Events {
					if want := fmt.Sprintf("%03d", events); string(e.Kv.Key) != want || len(e.PrevKv.GetValue()) != len(value) {
						t.Fatalf("event %d: got key %s, want %s", events, e.Kv.Key, want)
					}
					events++
					size += len(e.PrevKv.Value)
				}
				if fragment && size > maxRequest+maxOverhead {
					t.Errorf("a fragment has %d bytes", size)
				}
				more = r.Fragment
			}
			if events != keys || (responses == 1) == fragment {
				t.Errorf("fragments %t: got %d events in %d responses", fragment, events, responses)
			}
			for i := range keys {
				n.put(t, fmt.Sprintf("%03d=%s", i, value))
			}
		}
	})
}

// A client that does not read blocks no other client, and receives all events once it reads again.
func TestSlowWatcherDoesNotBlockOthers(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		const writes = 300
		n := w.leader()
		stuck, err := pb.NewWatchClient(n.conn).Watch(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := stuck.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: key("a")}}); err != nil {
			t.Fatal(err)
		}
		s := n.watch(t, t.Context())
		s.create(key("a"))
		s.want("created", "0 at 1 created")
		for range writes {
			n.put(t, "a="+strings.Repeat("v", 10<<10))
		}
		synctest.Sleep(5 * time.Second)
		read := int64(0)
		for len(s.got) > 0 {
			read += int64(len((<-s.got).Events))
		}
		if read != writes {
			t.Errorf("the other client received %d events, want %d", read, writes)
		}
		for next := int64(2); next < writes+2; {
			r, err := stuck.Recv()
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range r.Events {
				if e.Kv.ModRevision != next {
					t.Fatalf("got revision %d, want %d", e.Kv.ModRevision, next)
				}
				next++
			}
		}
	})
}

// Each node serves watches from its own state. A watch that requires a leader ends when the node is
// partitioned for longer than an election takes. Other watches continue.
func TestWatchWithoutLeader(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *virtualCluster) {
		cut := w.follower()
		continues := cut.watch(t, t.Context())
		ends := cut.watch(t, metadata.AppendToOutgoingContext(t.Context(), rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader))
		for _, s := range []*watchClient{continues, ends} {
			s.create(key("a"))
			s.want("created", "0 at 1 created")
		}
		w.leader().put(t, "a=1")
		for _, s := range []*watchClient{continues, ends} {
			s.want("at a follower", "0 at 2, a=1 2/2 v1")
		}
		w.isolate(cut)
		time.Sleep(10 * time.Second)
		ends.want("without a leader", "end: "+rpctypes.ErrGRPCNoLeader.Error())
		continues.want("without a leader")
	})
}

func TestWatchEndsAtShutdown(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		n := w.leader()
		s := n.watch(t, t.Context())
		s.create(key("a"))
		if err := s.CloseSend(); err != nil {
			t.Fatal(err)
		}
		s.want("created", "0 at 1 created")
		n.put(t, "a=1")
		s.want("after CloseSend", "0 at 2, a=1 2/2 v1")
		n.server.HTTP.EndStreams()
		s.want("stopped", "end: "+rpctypes.ErrGRPCStopped.Error())
		if n := n.server.service.Watches().Count(); n != 0 {
			t.Errorf("%d watches are left", n)
		}
		if errors.Is(s.err, io.EOF) {
			t.Error("got io.EOF, which the client would treat as a normal end")
		}
	})
}

// watchClient is the client's side of a watch stream.
type watchClient struct {
	pb.Watch_WatchClient
	t   *testing.T
	got chan *pb.WatchResponse // closed when the stream ends
	err error
}

func (n *virtualNode) watch(t *testing.T, ctx context.Context) *watchClient { //nolint:revive // t comes first in test helpers
	t.Helper()
	stream, err := pb.NewWatchClient(n.conn).Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	w := &watchClient{Watch_WatchClient: stream, t: t, got: make(chan *pb.WatchResponse, 1000)}
	go func() {
		defer close(w.got)
		for {
			r, err := stream.Recv()
			if err != nil {
				w.err = err
				return
			}
			w.got <- r
		}
	}()
	return w
}

func (w *watchClient) send(r *pb.WatchRequest) {
	w.t.Helper()
	if err := w.Send(r); err != nil {
		w.t.Fatal(err)
	}
}

func (w *watchClient) create(r *pb.WatchCreateRequest) {
	w.t.Helper()
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
}

func (w *watchClient) cancel(id int64) {
	w.t.Helper()
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}})
}

func (w *watchClient) requestProgress() {
	w.t.Helper()
	w.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
}

// want checks the responses received since the last call. It sorts them by watch ID, because the order
// across watches is unspecified.
func (w *watchClient) want(what string, want ...string) {
	w.t.Helper()
	synctest.Wait()
	synctest.Sleep(2 * time.Second) // lets throttled watches catch up
	var got []string
	for more := true; more; {
		select {
		case r, open := <-w.got:
			if !open {
				got, more = append(got, "end: "+w.err.Error()), false
				break
			}
			got = append(got, formatWatch(r))
		default:
			more = false
		}
	}
	slices.SortStableFunc(got, func(a, b string) int { return strings.Compare(strings.Fields(a)[0], strings.Fields(b)[0]) })
	if !slices.Equal(got, want) {
		w.t.Errorf("%s:\n got %s\nwant %s", what, strings.Join(got, "\n     "), strings.Join(want, "\n     "))
	}
}

// formatWatch formats a response as one line.
func formatWatch(r *pb.WatchResponse) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d at %d", r.WatchId, r.Header.Revision)
	for _, is := range []struct {
		so   bool
		text string
	}{{r.Created, " created"}, {r.Canceled, " canceled"}, {r.Fragment, " fragment"}, {r.CompactRevision != 0, fmt.Sprint(" compacted ", r.CompactRevision)}, {r.CancelReason != "", " " + r.CancelReason}} {
		if is.so {
			b.WriteString(is.text)
		}
	}
	for _, e := range r.Events {
		fmt.Fprintf(&b, ", %s", version(e.Kv))
		if e.Type == mvccpb.Event_DELETE {
			b.WriteString(" deleted")
		}
		if e.PrevKv != nil {
			fmt.Fprintf(&b, " was %s", version(e.PrevKv))
		}
	}
	return b.String()
}

func version(kv *mvccpb.KeyValue) string {
	return fmt.Sprintf("%s=%s %d/%d v%d", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version)
}

func (n *virtualNode) put(t *testing.T, keys ...string) {
	t.Helper()
	txn := &pb.TxnRequest{}
	for _, key := range keys {
		key, value, _ := strings.Cut(key, "=")
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(value)}}})
	}
	if _, err := n.Txn(t.Context(), txn); err != nil {
		t.Fatal(err)
	}
}

func (n *virtualNode) drop(t *testing.T, key, end string) {
	t.Helper()
	if _, err := n.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}); err != nil {
		t.Fatal(err)
	}
}

func (n *virtualNode) compact(t *testing.T, revision int64) {
	t.Helper()
	if _, err := n.Compact(t.Context(), &pb.CompactionRequest{Revision: revision}); err != nil {
		t.Fatal(err)
	}
}

func key(k string) *pb.WatchCreateRequest { return &pb.WatchCreateRequest{Key: []byte(k)} }

// since returns a request to watch the key "a" from a revision on.
func since(revision int64) *pb.WatchCreateRequest {
	return &pb.WatchCreateRequest{Key: []byte("a"), StartRevision: revision}
}

// A progress request is answered once all watches of the stream have received all earlier events.
func TestProgressRequests(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		n := w.leader()
		s := n.watch(t, t.Context())
		s.requestProgress()
		s.want("without watches")
		s.create(key("a"))
		s.create(key("b"))
		s.want("created", "0 at 1 created", "1 at 1 created")
		n.put(t, "c=1") // 2
		s.requestProgress()
		s.want("of quiet watches", "-1 at 2")
		for i := range 50 {
			n.put(t, fmt.Sprint("a=", i))
			n.put(t, fmt.Sprint("b=", i))
			s.requestProgress()
		}
		synctest.Wait()
		synctest.Sleep(2 * time.Second)
		received, newest := map[int64]int64{0: 2, 1: 2}, int64(2)
		for len(s.got) > 0 {
			r := <-s.got
			if r.WatchId != noWatch {
				for _, e := range r.Events {
					if e.Kv.ModRevision != received[r.WatchId]+2 && received[r.WatchId] > 2 {
						t.Errorf("watch %d goes from revision %d to %d", r.WatchId, received[r.WatchId], e.Kv.ModRevision)
					}
					received[r.WatchId] = e.Kv.ModRevision
				}
				newest = max(newest, r.Header.Revision)
				continue
			}
			if at := r.Header.Revision; at < newest || received[0] < at-1 || received[1] < at-1 {
				t.Errorf("the progress is %d, but the watches have only received %v", at, received)
			}
			newest = r.Header.Revision
		}
		if newest != 102 || received[0] != 101 || received[1] != 102 {
			t.Errorf("in the end, the progress is %d and the watches are at %v", newest, received)
		}
		s.create(since(200))
		s.requestProgress()
		s.want("of a watch from a later revision on", "2 at 102 created")
	})
}

// A watch with ProgressNotify receives the current revision after a period without events.
func TestIdleWatchGetsProgressNotifications(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		n := w.leader()
		s := n.watch(t, t.Context())
		one := key("a")
		one.ProgressNotify = true
		s.create(one)
		s.create(key("a"))
		s.want("created", "0 at 1 created", "1 at 1 created")
		n.put(t, "b=1") // 2
		time.Sleep(11 * time.Minute)
		s.want("quiet", "0 at 2")
		n.put(t, "a=1") // 3
		time.Sleep(11 * time.Minute)
		s.want("not quiet", "0 at 3, a=1 3/3 v1", "1 at 3, a=1 3/3 v1")
		time.Sleep(11 * time.Minute)
		s.want("quiet again", "0 at 3")
	})
}

// sentResponses records the responses without events.
type sentResponses struct {
	pb.Watch_WatchServer
	all []string
}

func (s *sentResponses) Send(r *pb.WatchResponse) error {
	s.all = append(s.all, formatWatch(r))
	return nil
}

// A client that reconnects resumes after the revision of a notification, and would miss the event.
func TestNoProgressNotificationBeforePendingEvent(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		n, sent := w.leader(), &sentResponses{}
		w.await("the node has caught up", n.server.hasCaughtUp)
		ws := &watchStream{
			s: n.server, ctx: context.WithValue(t.Context(), callerKey{}, n.server.callerOf(t.Context())), to: sent,
			group: n.server.service.Watches().NewGroup(), all: map[int64]*watcher{}, of: map[*watch.Watch]*watcher{},
		}
		defer ws.leave()
		for _, k := range []string{"changed", "idle"} {
			if err := ws.create(&pb.WatchCreateRequest{Key: []byte(k), ProgressNotify: true}); err != nil {
				t.Fatal(err)
			}
		}
		n.put(t, "changed=1")
		want := []string{"0 at 1 created", "1 at 1 created", "1 at 2"}
		if err := ws.notifyIdle(); err != nil || !slices.Equal(sent.all, want) {
			t.Errorf("got %q, %v, want %q", sent.all, err, want)
		}
	})
}

// With authentication enabled, a watch needs read permission for its range. When that is revoked, the
// watch is canceled without delivering any later event.
func TestWatchRequiresReadPermission(t *testing.T) {
	n := startNodes(t, 1, withPasswords, withCertificates())[0]
	open := must[pb.Watch_WatchClient](t)(n.Watch(t.Context()))
	next := func(s pb.Watch_WatchClient) string { return formatWatch(must[*pb.WatchResponse](t)(s.Recv())) }
	create := func(s pb.Watch_WatchClient, key string) string {
		t.Helper()
		if err := s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}}); err != nil {
			t.Fatal(err)
		}
		return next(s)
	}
	got := []string{create(open, "anna")}
	addUser(t, n, "root", "secret")
	addUser(t, n, "anna", "pw")
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	_, err := open.Recv()
	wantError(t, "an anonymous stream", err, rpctypes.ErrGRPCUserEmpty)
	root, anna := as(t, n, "root", "secret"), must[pb.Watch_WatchClient](t)(n.Watch(as(t, n, "anna", "pw")))
	got = append(got, create(anna, "anna"), create(anna, "b"))
	write := func(ctx context.Context) {
		t.Helper()
		must[any](t)(n.Put(ctx, &pb.PutRequest{Key: []byte("anna")}))
	}
	write(root)
	got = append(got, next(anna))
	must[any](t)(n.RoleRevokePermission(root, &pb.AuthRoleRevokePermissionRequest{Role: "anna", Key: []byte("anna"), RangeEnd: []byte("anna\xff")}))
	write(root)
	got = append(got, strings.Replace(next(anna), "at 2", "at 3", 1)) // before or after that write
	want := []string{
		"0 at 1 created", "0 at 1 created",
		"-1 at 1 created canceled " + rpctypes.ErrGRPCPermissionDenied.Error(),
		"0 at 2, anna= 2/2 v1",
		"0 at 3 canceled " + rpctypes.ErrGRPCPermissionDenied.Error(),
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// The plain version is gone, although the history otherwise keeps the revision before a compaction.
func TestCompactionToTheRevisionThatEncrypts(t *testing.T) {
	virtual(t, 1, func(t *testing.T, w *virtualCluster) {
		n := w.leader()
		for _, put := range []string{"a=1", "/registry/s=plain", "/registry/s=k8s:enc:x", "a=2", "a=3"} { // from revision 2 to 6
			n.put(t, put)
		}
		s, id := n.watch(t, t.Context()), 0
		for _, compacted := range []int64{4, 5} {
			n.compact(t, compacted)
			for _, revision := range []int64{compacted - 1, compacted} {
				read := &pb.RangeRequest{Key: []byte("a"), Revision: revision}
				_, rangeErr := n.Range(t.Context(), read)
				_, txnErr := n.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{reading(read)}})
				if want := revision == compacted; (rangeErr == nil) != want || (txnErr == nil) != want {
					t.Errorf("revision %d, compacted at %d: got %v and %v, want success: %t", revision, compacted, rangeErr, txnErr, want)
				}
			}
			s.create(since(compacted - 1))
			s.want("from the revision before", fmt.Sprint(id, " at 6 created"), fmt.Sprint(id, " at 6 canceled compacted ", compacted))
			if id++; compacted == 4 {
				s.create(&pb.WatchCreateRequest{Key: []byte("/registry/s"), StartRevision: 4, PrevKv: true})
				s.want("the object", "1 at 6 created", "1 at 4, /registry/s=k8s:enc:x 3/4 v2")
				s.create(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 4, PrevKv: true})
				s.want("another key", "2 at 6 created", "2 at 6, a=2 2/5 v2 was a=1 2/2 v1, a=3 2/6 v3 was a=2 2/5 v2")
				id += 2
			}
		}
	})
}
