package main

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestSearch(t *testing.T) {
	const first, most, percent = 10_000, 150_000, 10
	for _, capacity := range []int{0, 101, 3000, 9999, first, 27_000, most - 1, most, 2 * most} {
		var tried []int
		got, err := search(first, most, percent, func(n int) (bool, error) {
			if n > most || slices.Contains(tried, n) || len(tried) > 12 {
				t.Fatalf("capacity %d: tried %d after %v", capacity, n, tried)
			}
			tried = append(tried, n)
			return n <= capacity, nil
		})
		if want := min(capacity, most); err != nil || got > want || got+got*percent/100 < want {
			t.Errorf("capacity %d: got %d, %v; want at most %d %% less than %d", capacity, got, err, percent, want)
		}
	}
	broken := errors.New("broken")
	if _, err := search(first, most, percent, func(int) (bool, error) { return true, broken }); !errors.Is(err, broken) {
		t.Errorf("got error %v, want %v", err, broken)
	}
}

func TestSchedule(t *testing.T) {
	got, last := map[kind]int{}, time.Duration(0)
	for _, a := range schedule(7, podPeriod) {
		if a.at < last || a.at >= podPeriod {
			t.Fatalf("arrival at %s follows one at %s", a.at, last)
		}
		last = a.at
		got[a.kind]++
	}
	if want := map[kind]int{renewLease: 7 * 60, reportStatus: 7 * 2, replacePod: 7}; !maps.Equal(got, want) {
		t.Errorf("got %v arrivals by kind, want %v", got, want)
	}
}

// A trial must fail exactly when its 99th percentile reaches the limit.
func TestTallyAgreesWithPercentile(t *testing.T) {
	for _, planned := range []int{1, 99, 100, 250, 300} {
		for slow := range min(planned, 4) + 1 {
			ctx, fail := context.WithCancelCause(t.Context())
			took := &tally{limit: time.Second, planned: int64(planned), fail: fail}
			for i := range planned {
				if i < slow {
					took.record(time.Second, nil)
				} else {
					took.record(time.Millisecond, nil)
				}
			}
			if failed, p99 := ctx.Err() != nil, took.percentile(99); failed != (p99 >= time.Second) {
				t.Errorf("%d of %d slow: failed is %t with a p99 of %s", slow, planned, failed, p99)
			}
			fail(nil)
		}
	}
}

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
		"nodes -rounds 0":                  "-rounds must be positive",
		"nodes -tls maybe":                 "-tls",
		"nodes -duration -1s":              "-duration must be positive",
		"nodes -stores consul":             "unknown store",
		"control-plane -nodes 1 -pods 111": "-pods is too large",
	} {
		if err := run(t.Context(), strings.Fields(args), io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", args, err, want)
		}
	}
}
