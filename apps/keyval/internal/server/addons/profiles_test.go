package addons

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/server"
)

func TestProfiles(t *testing.T) {
	for _, tt := range []struct {
		cfg    server.Config
		path   string
		status int
		says   string
	}{
		{server.Config{MetricsAddr: "localhost:9000"}, "", 200, "goroutine"},
		{server.Config{MetricsAddr: "127.0.0.1:9000"}, "goroutine?debug=2", 200, "TestProfiles"},
		{server.Config{MetricsAddr: "[::1]:9000"}, "heap", 200, ""},
		{server.Config{MetricsAddr: ":9000"}, "heap", 403, "-pprof"},
		{server.Config{MetricsAddr: "10.0.0.1:9000"}, "profile?seconds=1", 403, "-pprof"},
		{server.Config{MetricsAddr: "10.0.0.1:9000", Profiles: true}, "heap", 200, ""},
		{server.Config{MetricsAddr: "localhost:9000"}, "profile?seconds=61", 400, "at most 60"},
		{server.Config{MetricsAddr: "localhost:9000"}, "trace?seconds=NaN", 400, "at most 60"},
		{server.Config{MetricsAddr: "localhost:9000"}, "heap?seconds=1e99", 400, "at most 60"},
		{server.Config{MetricsAddr: "localhost:9000"}, "nothing", 404, ""},
		{server.Config{MetricsAddr: "localhost:9000"}, "profile?seconds=0.01", 200, "\x1f\x8b"},
		{server.Config{MetricsAddr: "localhost:9000"}, "trace?seconds=0.01", 200, "trace"},
		{server.Config{MetricsAddr: "localhost:9000"}, "heap?seconds=1", 400, "-base"},
	} {
		w := httptest.NewRecorder()
		profiles(tt.cfg).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/debug/pprof/"+tt.path, nil))
		if w.Code != tt.status || !strings.Contains(w.Body.String(), tt.says) {
			t.Errorf("%s at %s: got %d, want %d with %q: %.200s", tt.path, tt.cfg.MetricsAddr, w.Code, tt.status, tt.says, w.Body)
		}
	}
}

func TestProfilesRefuseCrossSiteRequests(t *testing.T) {
	for site, want := range map[string]int{"cross-site": 403, "same-site": 403, "same-origin": 200, "none": 200} {
		r := httptest.NewRequest(http.MethodGet, "/debug/pprof/heap", nil)
		r.Header.Set("Sec-Fetch-Site", site)
		w := httptest.NewRecorder()
		if profiles(server.Config{MetricsAddr: "localhost:9000"}).ServeHTTP(w, r); w.Code != want {
			t.Errorf("%s: got %d, want %d", site, w.Code, want)
		}
	}
}

func TestOneProfileAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := boundProfiles(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/profile") {
				time.Sleep(30 * time.Second)
			}
		}))
		ask := func(path string) int {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/debug/pprof/"+path, nil))
			return w.Code
		}
		first := make(chan int)
		go func() { first <- ask("profile") }()
		synctest.Wait()
		for path, want := range map[string]int{"trace": 503, "goroutine": 200} {
			if got := ask(path); got != want {
				t.Errorf("%s beside a profile: got %d, want %d", path, got, want)
			}
		}
		if got := <-first; got != 200 {
			t.Errorf("the first profile: got %d", got)
		}
		if got := ask("profile"); got != 200 {
			t.Errorf("a profile after it: got %d", got)
		}
	})
}
