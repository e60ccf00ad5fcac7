package main

import (
	"io"
	"maps"
	"strings"
	"testing"
)

func TestParseStoreRequests(t *testing.T) {
	got, err := parseStoreRequests(`# TYPE etcd_request_duration_seconds histogram
etcd_request_duration_seconds_bucket{group="",operation="update",resource="pods",le="0.005"} 7
etcd_request_duration_seconds_sum{group="",operation="update",resource="pods"} 0.5
etcd_request_duration_seconds_count{group="",operation="update",resource="pods"} 10
etcd_request_duration_seconds_sum{group="coordination.k8s.io",operation="update",resource="leases"} 1.5
etcd_request_duration_seconds_count{group="coordination.k8s.io",operation="update",resource="leases"} 1e+06
etcd_request_duration_seconds_count{operation="create"} 3
etcd_requests_total{operation="create"} 99
`)
	if want := map[string]requestTotals{"update": {1_000_010, 2, 10}, "create": {3, 0, 3}}; err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestReport(t *testing.T) {
	var r report
	add := func(s store, values ...float64) {
		for _, v := range values {
			r.add(s, result{"Idle", "idle", []figure{{v, "CPU-s", "CPU, s"}, {1, "hidden", ""}}})
		}
	}
	add(store{name: "etcd"}, 900, 200, 100)
	add(store{name: "keyval"}, 40, 60)
	add(store{name: "etcd", tls: true}, 0)
	add(store{name: "keyval", tls: true}, 1.5)
	const want = `
| case             | median | etcd | keyval | ratio |
| ---              | ---    | ---: | ---:   | ---:  |
| idle             | CPU, s | 200  | 50.0   | 0.25  |
| idle, mutual TLS | CPU, s | 0    | 1.50   |       |
`
	var got strings.Builder
	if err := r.print(&got); err != nil || got.String() != want {
		t.Errorf("got %s%v\nwant %s", &got, err, want)
	}
}

func TestBadArguments(t *testing.T) {
	for args, want := range map[string]string{
		"":                                 "usage",
		"flood -rounds 0":                  "-rounds must be positive",
		"flood -tls maybe":                 "-tls",
		"pods -pods -1":                    "-pods must be positive",
		"flood -stores consul":             "unknown store",
		"control-plane -nodes 1 -pods 111": "-pods is too large",
	} {
		if err := run(t.Context(), strings.Fields(args), io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", args, err, want)
		}
	}
}
