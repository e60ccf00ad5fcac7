package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// BenchmarkRequestLimits alternates reads without limits and with limits that are never reached. It
// times only the handler.
func BenchmarkRequestLimits(b *testing.B) {
	const each = 1000
	off, on := newHandler(newStateNode(), testOptions{}), newHandler(newStateNode(), testOptions{})
	call(on, "PATCH", "/settings", `{"max_requests_per_second":1000000000,"max_requests_at_once":1000}`)
	var took [2]time.Duration
	for b.Loop() {
		for i, h := range []*Handler{off, on} {
			began := time.Now()
			for range each {
				w := httptest.NewRecorder()
				h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/key/a", strings.NewReader("")))
			}
			took[i] += time.Since(began)
		}
	}
	b.ReportMetric(float64(took[0].Nanoseconds())/float64(each*b.N), "ns/request")
	b.ReportMetric(float64(took[1])/float64(took[0]), "with-limits/without")
}
