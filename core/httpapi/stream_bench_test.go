package httpapi

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
)

// BenchmarkStream has 64 callers share a stream. Single-key reads and writes are batched; with an
// extra parameter they are served as requests. One operation is a turn of each.
func BenchmarkStream(b *testing.B) {
	const callers, each = 64, 100
	h := newHandler(newStateNode(), testOptions{})
	s := httptest.NewUnstartedServer(nil)
	s.Config = NewServer(h, h.opts)
	s.Start()
	defer s.Close()
	defer h.stop()
	c, err := mux.Open(b.Context(), &http.Transport{}, s.URL, nil)
	if err != nil {
		b.Fatal(err)
	}
	defer c.Abort()
	bare := mux.Fields(nil).With("Accept", api.TypeBytes)
	kinds := []struct {
		name string
		o    mux.Operation
		took time.Duration
	}{
		{name: "writes", o: mux.Operation{Method: "PUT", Target: "/key/a", Body: make([]byte, 128)}},
		{name: "reads", o: mux.Operation{Method: "GET", Target: "/key/a", Fields: bare}},
		{name: "reads-alone", o: mux.Operation{Method: "GET", Target: "/key/a?max_stale=1h", Fields: bare}},
	}
	for b.Loop() {
		for i := range kinds {
			began := time.Now()
			var calling sync.WaitGroup
			for range callers {
				calling.Go(func() {
					for range each {
						o := kinds[i].o
						if r, err := c.Do(b.Context(), &o, time.Time{}); err != nil || r.Status != http.StatusOK {
							b.Errorf("%s: %d, %v", kinds[i].name, r.Status, err)
						}
					}
				})
			}
			calling.Wait()
			kinds[i].took += time.Since(began)
		}
	}
	for _, k := range kinds {
		b.ReportMetric(float64(callers*each*b.N)/k.took.Seconds(), k.name+"/s")
	}
}
