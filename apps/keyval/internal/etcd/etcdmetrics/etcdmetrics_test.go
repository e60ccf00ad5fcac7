package etcdmetrics

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/forkbikash/keyval/core/node"
)

type fakeNode struct{ quota uint64 }

func (n fakeNode) Status() node.Status {
	return node.Status{Self: node.Peer{ID: "a"}, LeaderChanges: 3, StateBytes: 7, QuotaBytes: n.quota}
}

func (fakeNode) Cluster() node.Cluster {
	return node.Cluster{Members: []node.Member{
		{ID: "a"},
		{ID: "b", Unanswered: 4, SentBytes: 5, ReceivedBytes: 6},
	}}
}

func TestMetrics(t *testing.T) {
	for _, extensive := range []bool{false, true} {
		m, n := New(extensive), fakeNode{}
		if extensive {
			n.quota = 100
		}
		m.RoundTrip("b", 200*time.Millisecond)
		m.RoundTrip("removed", time.Second)
		m.Commit(node.Commit{Replicated: time.Minute, Applied: 300 * time.Millisecond})
		for _, code := range []string{"no_leader", "outcome_unknown", "quota_exceeded", "too_many_requests"} {
			m.LostWrite(code)
		}
		m.Method("etcdserverpb.Watch", grpc.MethodInfo{Name: "Watch", IsClientStream: true, IsServerStream: true})
		_, end := m.Method("etcdserverpb.KV", grpc.MethodInfo{Name: "Put"})
		end(codes.Unavailable, time.Second)
		_, end = m.Method("v3lockpb.Lock", grpc.MethodInfo{Name: "Lock"})
		end(codes.OK, -1)

		registry, w := prometheus.NewPedanticRegistry(), httptest.NewRecorder()
		registry.MustRegister(m.Collectors(n, func(m node.Member) uint64 { return map[string]uint64{"a": 0xaa, "b": 0xbb}[m.ID] })...)
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
		for text, want := range map[string]bool{
			"\netcd_server_has_leader 0\n":                                            true,
			"\netcd_server_proposals_failed_total 2\n":                                true,
			"etcd_server_quota_backend_bytes":                                         extensive,
			`etcd_disk_backend_commit_duration_seconds_bucket{le="0.256"} 0`:          true,
			`etcd_disk_backend_commit_duration_seconds_bucket{le="0.512"} 1`:          true,
			`etcd_network_peer_round_trip_time_seconds_bucket{To="bb",le="0.1024"} 0`: true,
			`etcd_network_peer_round_trip_time_seconds_bucket{To="bb",le="0.2048"} 1`: true,
			`etcd_network_peer_sent_failures_total{To="bb"} 4`:                        true,
			`etcd_network_peer_sent_bytes_total{To="bb"} 5`:                           true,
			`etcd_network_peer_received_bytes_total{From="bb"} 6`:                     true,
			`To="aa"`: false,
			`grpc_server_handled_total{grpc_code="OK",grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 0`: true,
			`grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1`:   true,
			`grpc_server_handling_seconds_count{grpc_method="Put"`:                                                                      extensive,
			`grpc_server_handling_seconds_count{grpc_method="Lock"`:                                                                     false,
		} {
			if got := strings.Contains(w.Body.String(), text); got != want {
				t.Errorf("extensive=%t: has %q: got %t, want %t", extensive, text, got, want)
			}
		}
	}
}

// BenchmarkCall measures what the metrics add to a call.
func BenchmarkCall(b *testing.B) {
	m := New(true)
	begin, end := m.Method("etcdserverpb.KV", grpc.MethodInfo{Name: "Put"})
	b.ReportAllocs()
	for b.Loop() {
		m.Received(100)
		begin()
		end(codes.OK, time.Millisecond)
		m.Sent(30)
	}
}
