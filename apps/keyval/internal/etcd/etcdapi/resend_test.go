package etcdapi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// callsOf returns calls of both APIs to a node, none of which has an idempotency key. Each returns a part
// of its response, which should match the end of its name. Together they make six revisions, and replace
// one lease.
func callsOf(t *testing.T, w *virtualCluster, n *virtualNode) map[string]func() (any, error) {
	t.Helper()
	ctx := t.Context()
	for i, key := range []string{"put", "delete"} {
		if _, err := n.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte("old")}); err != nil {
			t.Fatal(err)
		}
		if _, err := n.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(i + 1), TTL: 600}); err != nil {
			t.Fatal(err)
		}
	}
	web := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return w.dial(ctx, addr) }}
	stream, err := mux.Open(ctx, web, "http://"+n.ID(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stream.Abort)
	put := func(target string, fields mux.Fields) func() (any, error) {
		return func() (any, error) {
			r, err := stream.Do(ctx, &mux.Operation{Method: "PUT", Target: target, Fields: fields}, time.Time{})
			return r.Status, err
		}
	}
	return map[string]func() (any, error){
		"Put: old": func() (any, error) {
			r, err := n.Put(ctx, &pb.PutRequest{Key: []byte("put"), PrevKv: true})
			return string(r.GetPrevKv().GetValue()), err
		},
		"DeleteRange: 1": func() (any, error) {
			r, err := n.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("delete")})
			return r.GetDeleted(), err
		},
		"Txn: true": func() (any, error) {
			r, err := n.Txn(ctx, &pb.TxnRequest{
				Compare: []*pb.Compare{{Key: []byte("txn"), TargetUnion: &pb.Compare_Version{}}},
				Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("txn")}}}},
			})
			return r.GetSucceeded(), err
		},
		"LeaseGrant: true": func() (any, error) {
			r, err := n.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})
			return r.GetTTL() == 600 && r.GetID() != 0, err
		},
		"LeaseRevoke: true": func() (any, error) {
			r, err := n.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 1})
			return r.GetHeader().GetRevision() > 0, err
		},
		"LeaseTimeToLive: 600": func() (any, error) {
			r, err := n.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 2})
			return r.GetGrantedTTL(), err
		},
		"PUT: 200":              put("/key/plain", nil),
		"PUT with prev: 200":    put("/key/prev?prev=true", nil),
		"conditional PUT: 200":  put("/key/new", mux.Fields(nil).With("If-None-Match", "*")),
		"failed condition: 412": put("/key/missing", mux.Fields(nil).With("If-Match", "*")),
		"rejected PUT: 404":     put("/key/leased?lease=99", nil),
	}
}

// A client behind a proxy has given up on each write before it sends the next, but the node sees no sign of that.
func TestDelayedWritesKeepTheirOrder(t *testing.T) {
	for name, at := range map[string]int{"at the old leader": 0, "at a follower": 1, "at the other follower": 2} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 0, func(t *testing.T, w *virtualCluster) {
				leader := w.open(node.Config{
					ID: "n0", RaftAddr: "n0", HTTPAddr: "n0:80", ClusterID: "test", Bootstrap: true,
					Store: raft.NewInmemStore(), Snapshots: new(node.MemorySnapshots),
					Timing: node.Timing{HeartbeatTimeout: 9 * time.Second}, // it leads until it is replaced
				})
				w.start("n1", false)
				w.start("n2", false)
				n, ctx := w.nodes[at], t.Context()
				n.server.Timeout = time.Minute
				web := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return w.dial(ctx, addr) }}
				stream, err := mux.Open(ctx, web, "http://"+n.ID(), nil)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(stream.Abort)
				put := func(target string) func(value []byte) error {
					return func(value []byte) error {
						r, err := stream.Do(ctx, &mux.Operation{Method: "PUT", Target: target, Body: value}, time.Time{})
						if err == nil && r.Status != http.StatusOK {
							err = errors.New(string(r.Body))
						}
						return err
					}
				}
				writes := []func(value []byte) error{put("/key/k"), put("/key/k?prev=true"), func(value []byte) error {
					_, err := n.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: value})
					return err
				}}
				if err := writes[0](nil); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				before := n.Revision()

				w.slowDisks.Store(true)
				leader.trans.DisconnectAll()
				var writing sync.WaitGroup
				const count = 90
				var ended [count]time.Time
				for i := range count {
					writing.Go(func() {
						if err := writes[i%len(writes)]([]byte{byte(i)}); err != nil {
							t.Errorf("write %d: %v", i, err)
						}
						ended[i] = time.Now()
					})
					time.Sleep(time.Millisecond)
				}
				writing.Wait()
				// The time says less: in virtual time, a new leader may wait a heartbeat to confirm that it leads.
				together := func(a, b time.Time) bool { return a.Sub(b).Abs() < slowWrite/2 }
				if got := len(slices.CompactFunc(ended[:], together)); got > 6 {
					t.Errorf("the writes ended in %d groups, want a few syncs", got)
				}
				time.Sleep(time.Second)
				events, _, err := n.Events(fsm.Single("k"), fsm.Position{Revision: before}, 2*count)
				var got []byte
				for _, e := range events {
					got = append(got, e.Value.Bytes()...)
				}
				if err != nil || len(got) != count || !slices.IsSorted(got) {
					t.Errorf("got the values %v, %v; want %d in order", got, err, count)
				}
			})
		})
	}
}

// While the leader hands over again and again, a busy key loses no write, and keeps their order.
func TestBusyKeyDuringHandovers(t *testing.T) {
	const count, interval = 400, 5 * time.Millisecond
	for _, every := range []time.Duration{150 * time.Millisecond, 700 * time.Millisecond} {
		virtual(t, 3, func(t *testing.T, w *virtualCluster) {
			n := w.follower()
			must[any](t)(n.Put(t.Context(), &pb.PutRequest{Key: []byte("first")}))
			w.slowDisks.Store(true)
			var writing sync.WaitGroup
			writing.Go(func() {
				for range count * interval / every {
					time.Sleep(every)
					w.leader().HandOver()
				}
			})
			revisions, term := make([]int64, count), n.Term()
			for i := range revisions {
				writing.Go(func() {
					began := time.Now()
					r, err := n.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
					if took := time.Since(began); err != nil || took > time.Second {
						t.Errorf("every %v: write %d took %v, and ended with %v", every, i, took, err)
					}
					revisions[i] = r.GetHeader().GetRevision()
				})
				time.Sleep(interval)
			}
			if writing.Wait(); !slices.IsSorted(revisions) || n.Term() == term {
				t.Errorf("every %v: got the revisions %v in %d elections, want them in order", every, revisions, n.Term()-term)
			}
		})
	}
}

func TestKeysChanged(t *testing.T) {
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("a")}}}
	get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("b")}}}
	del := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("c"), RangeEnd: []byte("d")}}}
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{del}}}}
	got := slices.Collect(keysChanged(&pb.TxnRequest{Success: []*pb.RequestOp{get, put}, Failure: []*pb.RequestOp{nested}}))
	if want := []fsm.Range{fsm.Single("a"), {From: "c", To: "d"}}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCallsSurviveTheLeader(t *testing.T) {
	for name, c := range map[string]struct {
		at            int // the node that is called; 0 leads
		before, after func(w *virtualCluster, leader *virtualNode)
	}{
		"the responses are lost": {
			1,
			func(_ *virtualCluster, leader *virtualNode) { leader.mute.Store(true) },
			func(_ *virtualCluster, leader *virtualNode) { leader.stop() },
		},
		"the leader dies with the writes": {
			1,
			func(w *virtualCluster, leader *virtualNode) { leader.mute.Store(true); w.isolate(leader) },
			func(_ *virtualCluster, leader *virtualNode) { leader.stop() },
		},
		"the leader cannot tell the outcome": {
			1,
			func(w *virtualCluster, leader *virtualNode) { w.isolate(leader) },
			func(_ *virtualCluster, leader *virtualNode) { leader.Halt(node.ErrClosed) },
		},
		"the leader's entries are discarded": {
			0,
			func(_ *virtualCluster, leader *virtualNode) { leader.trans.DisconnectAll() },
			func(*virtualCluster, *virtualNode) {},
		},
		"the next leader commits entries": {
			0,
			func(w *virtualCluster, _ *virtualNode) { w.lateAcks.Store(true) },
			func(w *virtualCluster, leader *virtualNode) { leader.trans.DisconnectAll(); w.lateAcks.Store(false) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 0, func(t *testing.T, w *virtualCluster) {
				leader := w.open(node.Config{
					ID: "n0", RaftAddr: "n0", HTTPAddr: "n0:80", ClusterID: "test", Bootstrap: true,
					Store: raft.NewInmemStore(), Snapshots: new(node.MemorySnapshots),
					Timing: node.Timing{HeartbeatTimeout: 9 * time.Second}, // it leads until it is replaced, like a paused one
				})
				w.start("n1", false)
				w.start("n2", false)
				n := w.nodes[c.at]
				n.server.Timeout = time.Minute // there are no early elections
				calls := callsOf(t, w, n)
				time.Sleep(time.Second)
				revision, term := n.Revision(), n.Term()
				c.before(w, leader)
				var calling sync.WaitGroup
				for name, call := range calls {
					calling.Go(func() {
						if got, err := call(); err != nil || !strings.HasSuffix(name, fmt.Sprint(": ", got)) {
							t.Errorf("want %s, got %v, %v", name, got, err)
						}
					})
				}
				time.Sleep(50 * time.Millisecond)
				c.after(w, leader)
				calling.Wait()
				time.Sleep(5 * time.Second)
				if n.Revision() != revision+6 || len(n.Leases()) != 2 || n.Term() == term {
					t.Errorf("got %d revisions, %d leases and %d elections; want 6, 2 and some", n.Revision()-revision, len(n.Leases()), n.Term()-term)
				}
			})
		})
	}
}
