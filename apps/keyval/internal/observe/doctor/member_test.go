package doctor

import (
	"math"
	"testing"
)

func TestAppendsIn(t *testing.T) {
	a, err := appendsIn([]byte(`# TYPE keyval_log_store_seconds histogram
keyval_log_store_seconds_bucket{call="append",le="0.001"} 80
keyval_log_store_seconds_bucket{call="append",le="0.002"} 100
keyval_log_store_seconds_bucket{call="append",le="0.01"} 100
keyval_log_store_seconds_bucket{call="append",le="+Inf"} 101
keyval_log_store_seconds_sum{call="append"} 0.2
keyval_log_store_seconds_count{call="append"} 101
keyval_log_store_seconds_sum{call="read"} 9
keyval_log_store_seconds_count{call="read"} 9
`))
	if err != nil {
		t.Fatal(err)
	}
	l := a.latency()
	if l == nil || l.Count != 101 || math.Abs(l.P50-0.631) > 0.001 || math.Abs(l.P99-1.9995) > 0.001 {
		t.Errorf("got %+v", l)
	}
	if slowest := a.quantile(1); slowest != 0.01 {
		t.Errorf("beyond the last bucket, a call took %v", slowest)
	}
	if l := (appends{}).latency(); l != nil {
		t.Errorf("nothing has the latency %+v", l)
	}
}
