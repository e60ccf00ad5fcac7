package demo

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/cluster"
	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
)

// open starts a cluster, and returns the handler of its page.
func open(t *testing.T) *handler {
	t.Helper()
	record := recording.New()
	c, err := cluster.Open(cluster.Setup{Nodes: 3, Scale: 1}, record)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	h := newHandler(c, record, "")
	t.Cleanup(h.close)
	return h
}

// serve starts a cluster and its page.
func serve(t *testing.T) *httptest.Server {
	t.Helper()
	h := open(t)
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	t.Cleanup(h.endStreams) // Close waits for the streams
	return s
}

// send makes a request as the page does, with the given headers overridden.
func send(t *testing.T, s *httptest.Server, method, path, body string, header ...string) (status int, answer string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, s.URL+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Origin", s.URL)
	r.Header.Set("Sec-Fetch-Site", "same-origin")
	for i := 0; i < len(header); i += 2 {
		if r.Header.Set(header[i], header[i+1]); header[i] == "Host" {
			r.Host = header[i+1]
		}
	}
	resp, err := s.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

func TestOnlyThePageChangesAnything(t *testing.T) {
	s := serve(t)
	port := s.URL[strings.LastIndexByte(s.URL, ':'):]
	for name, c := range map[string]struct {
		method, path string
		header       []string
		want         int
	}{
		"the page":                     {"POST", "/mend", nil, 200},
		"another site":                 {"POST", "/mend", []string{"Origin", "http://example.com", "Sec-Fetch-Site", "cross-site"}, 403},
		"another port of this machine": {"POST", "/mend", []string{"Origin", "http://127.0.0.1:1", "Sec-Fetch-Site", "same-site"}, 403},
		"no origin":                    {"POST", "/mend", []string{"Origin", ""}, 403},
		"an opaque origin":             {"POST", "/mend", []string{"Origin", "null"}, 403},
		"a name that leads here":       {"POST", "/mend", []string{"Host", "example.com" + port, "Origin", "http://example.com" + port}, 421},
		"the page under such a name":   {"GET", "/", []string{"Host", "example.com" + port}, 421},
		"localhost":                    {"GET", "/", []string{"Host", "localhost" + port}, 200},
		"events for another site":      {"GET", "/events", []string{"Sec-Fetch-Site", "cross-site"}, 403},
		"the wrong method":             {"DELETE", "/mend", nil, 405},
	} {
		if got, text := send(t, s, c.method, c.path, "{}", c.header...); got != c.want {
			t.Errorf("%s: got %d, want %d: %s", name, got, c.want, text)
		}
	}
}

func TestRejectsInvalidRequests(t *testing.T) {
	s := serve(t)
	for name, c := range map[string]struct {
		path, body string
		status     int
		says       string
	}{
		"no JSON":                       {"/links", "from=n1", 400, "invalid request"},
		"an unknown field":              {"/links", `{"frm":"n1"}`, 400, "frm"},
		"two objects":                   {"/links", `{}{}`, 400, "more than one"},
		"an unknown node":               {"/nodes/n7", `{"up":false}`, 404, "no such node"},
		"nothing to change":             {"/nodes/n1", `{}`, 400, "up, cut_off or slow_disk"},
		"one that runs":                 {"/nodes/n1", `{"up":true}`, 409, "already running"},
		"a link to itself":              {"/links", `{"from":"n1","to":"n1","cut":true}`, 400, "two different nodes"},
		"an unknown scene":              {"/scene", `{"name":"x"}`, 404, "no such scene"},
		"a scene with an unknown scale": {"/scene", `{"name":"election","scale":3}`, 400, "1, 2, 4 or 8"},
		"four nodes":                    {"/cluster", `{"nodes":4,"scale":1}`, 400, "3 or 5"},
		"an unknown scale":              {"/cluster", `{"scale":3}`, 400, "1, 2, 4 or 8"},
		"no key":                        {"/requests", `{"value":"x"}`, 400, "key is empty"},
		"a long key":                    {"/requests", `{"key":"` + strings.Repeat("x", 201) + `"}`, 400, "200 bytes"},
		"a long value":                  {"/requests", `{"key":"x","value":"` + strings.Repeat("x", 2001) + `"}`, 400, "2000 bytes"},
		"a body of a mebibyte":          {"/requests", `{"key":"x","value":"` + strings.Repeat("x", 1<<20) + `"}`, 413, "too large"},
	} {
		if status, text := send(t, s, "POST", c.path, c.body); status != c.status || !strings.Contains(text, c.says) {
			t.Errorf("%s: got %d %s, want %d with %q", name, status, text, c.status, c.says)
		}
	}
}

// events reads the stream until the function until returns true.
func events(t *testing.T, s *httptest.Server, last string, until func(id, kind string) bool) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL+"/events", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Last-Event-ID", last)
	resp, err := s.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	defer time.AfterFunc(time.Minute, func() { _ = resp.Body.Close() }).Stop()
	lines, id := bufio.NewScanner(resp.Body), ""
	for lines.Scan() {
		if name, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
			id = name
		}
		if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
			var e struct{ Kind string }
			if err := json.Unmarshal([]byte(data), &e); err != nil {
				t.Fatal(err)
			}
			if until(id, e.Kind) {
				return
			}
		}
	}
	t.Fatalf("the stream ended: %v", lines.Err())
}

func TestEventsResume(t *testing.T) {
	s := serve(t)
	var first, last string
	seen := 0
	events(t, s, "", func(id, kind string) bool {
		if first == "" {
			first = kind
		}
		last, seen = id, seen+1
		return seen == 5
	})
	if first != "picture" {
		t.Errorf("the stream begins with a %s, want the whole picture", first)
	}
	events(t, s, last, func(id, _ string) bool {
		if want := strings.TrimSuffix(last, "5") + "6"; id != want {
			t.Errorf("after %s came %s, want %s", last, id, want)
		}
		return true
	})
	events(t, s, "another-5", func(_, kind string) bool {
		if kind != "picture" {
			t.Errorf("after an event of another recording came a %s", kind)
		}
		return true
	})
}

func TestWriteThroughThePage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := open(t)
		for range 100 { // until there is a leader
			r := httptest.NewRequest(http.MethodPost, "http://localhost/requests", strings.NewReader(`{"key":"a","value":"b"}`))
			r.Header.Set("Origin", "http://localhost")
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			if w.Code != http.StatusOK {
				t.Fatalf("got %d: %s", w.Code, w.Body)
			}
			if strings.Contains(w.Body.String(), `"state":"done"`) {
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
		t.Error("nothing was written")
	})
}

// A scene waits for Continue, and a new cluster ends it.
func TestSceneRoutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := open(t)
		post := func(path, body string) (scene recording.SceneState, scale float64) {
			t.Helper()
			r := httptest.NewRequest(http.MethodPost, "http://localhost"+path, strings.NewReader(body))
			r.Header.Set("Origin", "http://localhost")
			w := httptest.NewRecorder()
			if h.ServeHTTP(w, r); w.Code != http.StatusOK {
				t.Fatalf("POST %s: got %d: %s", path, w.Code, w.Body)
			}
			time.Sleep(time.Second)
			h.record.View(func(p *recording.Picture) { scene, scale = p.Scene, p.Setup.Scale })
			return scene, scale
		}
		if scene, scale := post("/scene", `{"name":"election","scale":2,"manual":true}`); !scene.Waiting || scale != 2 {
			t.Errorf("after the start: got %+v at scale %v, want a waiting scene at scale 2", scene, scale)
		}
		if scene, _ := post("/scene/continue", `{"texts":1}`); scene.Waiting || len(scene.Said) != 2 {
			t.Errorf("after Continue: got %+v, want the second text", scene)
		}
		if scene, _ := post("/cluster", `{"nodes":5,"scale":1}`); scene.Name != "" {
			t.Errorf("after starting a new cluster: got %+v, want no scene", scene)
		}
	})
}
