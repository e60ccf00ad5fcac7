package demo

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/hostcheck"
	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/cluster"
	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/recording"
	"github.com/forkbikash/keyval/apps/keyval/internal/web/demo/scenes"
	"github.com/forkbikash/keyval/apps/keyval/internal/web/ui"
)

//go:embed page
var page embed.FS

const (
	longestRequest = 30 * time.Second // the longest client request in the slowest cluster
	maxBody        = 16 << 10         // bytes
	maxRequests    = 16               // concurrent client requests
)

// policy lets the page load its own files, and nothing else.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// handler serves the page and its requests.
type handler struct {
	cluster *cluster.Cluster
	record  *recording.Recorder
	player  *scenes.Player
	hosts   hostcheck.Names // the host names to serve
	routes  *http.ServeMux

	requests   chan struct{} // semaphore for client requests
	streams    chan struct{} // semaphore for event streams
	ending     context.Context
	endStreams context.CancelFunc
}

func newHandler(c *cluster.Cluster, record *recording.Recorder, host string) *handler {
	h := &handler{
		cluster: c, record: record, player: scenes.NewPlayer(c, record), hosts: hostcheck.Names{host}, routes: http.NewServeMux(),
		requests: make(chan struct{}, maxRequests), streams: make(chan struct{}, maxStreams),
	}
	h.ending, h.endStreams = context.WithCancel(context.Background())
	files, err := fs.Sub(page, "page")
	if err != nil {
		panic(err) // the folder is embedded above
	}
	h.routes.Handle("GET /", ui.Files(files, ui.Assets()))
	h.routes.HandleFunc("GET /events", h.events)
	h.routes.HandleFunc("GET /scenes", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, scenes.All()) })
	h.routes.HandleFunc("POST /scene", h.playScene)
	h.routes.HandleFunc("POST /scene/continue", h.continueScene)
	h.routes.HandleFunc("POST /nodes/{id}", h.changeNode)
	h.routes.HandleFunc("POST /links", h.changeLink)
	h.routes.HandleFunc("POST /mend", h.heal)
	h.routes.HandleFunc("POST /cluster", h.changeCluster)
	h.routes.HandleFunc("POST /requests", h.request)
	return h
}

func (h *handler) close() {
	h.endStreams()
	h.player.Close()
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", policy)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "no-referrer")
	header.Set("Cross-Origin-Resource-Policy", "same-origin")
	header.Set("Cache-Control", "no-cache")
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead
	switch {
	case !h.hosts.Allow(r.Host): // DNS rebinding; only browsers use the demo
		writeError(w, http.StatusMisdirectedRequest, fmt.Errorf("unknown host %q: open the address that keyval demo printed", r.Host))
	case !reads && !fromPage(r):
		writeError(w, http.StatusForbidden, errors.New("cross-origin request refused: only the demo's page can make changes"))
	case strings.HasPrefix(r.URL.Path, "/events") && fromElsewhere(r):
		writeError(w, http.StatusForbidden, errors.New("cross-origin request refused: only the demo's page can read events"))
	default:
		r.Body = http.MaxBytesReader(w, r.Body, maxBody)
		h.routes.ServeHTTP(w, r)
	}
}

// readJSON decodes a request's JSON object. If that fails, it writes the error response and
// returns false.
func readJSON(w http.ResponseWriter, r *http.Request, to any) bool {
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	err := d.Decode(to)
	if err == nil && d.Decode(new(any)) != io.EOF {
		err = errors.New("more than one JSON object")
	}
	if err == nil {
		return true
	}
	status := http.StatusBadRequest
	if errors.As(err, new(*http.MaxBytesError)) {
		status = http.StatusRequestEntityTooLarge
	}
	writeError(w, status, fmt.Errorf("invalid request: %w", err))
	return false
}

func writeError(w http.ResponseWriter, status int, why error) {
	writeJSON(w, status, map[string]string{"error": why.Error()})
}

func writeJSON(w http.ResponseWriter, status int, what any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(what) // the client may have left
}

// writeResult responds with the outcome of a change.
func writeResult(w http.ResponseWriter, err error) {
	switch {
	case err == nil:
		writeJSON(w, http.StatusOK, struct{}{})
	case errors.Is(err, cluster.ErrNoNode), errors.Is(err, scenes.ErrNoScene):
		writeError(w, http.StatusNotFound, err)
	case errors.Is(err, cluster.ErrRunning), errors.Is(err, cluster.ErrStopped):
		writeError(w, http.StatusConflict, err)
	default:
		writeError(w, http.StatusBadRequest, err)
	}
}

// A browser sends requests on behalf of any open page, even to this machine. Pages of other sites
// must not be able to change anything here or read the recording.

// fromElsewhere reports whether a browser sends the request for another site's page.
func fromElsewhere(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	return site != "" && site != "same-origin" && site != "none"
}

// fromPage reports whether the page itself sends the request. Browsers send Origin with every
// request that can change something.
func fromPage(r *http.Request) bool {
	origin, err := url.Parse(r.Header.Get("Origin"))
	return err == nil && origin.Host != "" && origin.Host == r.Host && !fromElsewhere(r)
}

const (
	maxStreams        = 16
	writeTimeout      = 10 * time.Second // a page that reads nothing for this long is gone
	keepAliveInterval = 15 * time.Second
)

// events streams the recording as server-sent events: first the retained ones, then live ones.
// Each id names the recording and a sequence number, so that a browser can resume.
func (h *handler) events(w http.ResponseWriter, r *http.Request) {
	select {
	case h.streams <- struct{}{}:
		defer func() { <-h.streams }()
	default:
		writeError(w, http.StatusServiceUnavailable, errors.New("the demo is open in too many windows: close one"))
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	to := http.NewResponseController(w)
	defer func() { _ = to.SetWriteDeadline(time.Now().Add(writeTimeout)) }() // for the end of the response
	last := h.lastSeen(r.Header.Get("Last-Event-ID"))
	alive := time.NewTicker(keepAliveInterval)
	defer alive.Stop()
	for {
		_ = to.SetWriteDeadline(time.Now().Add(writeTimeout)) // a writer without deadlines, as in tests, needs none
		events, more := h.record.After(last)
		for _, e := range events {
			if _, err := fmt.Fprintf(w, "id: %s-%d\ndata: %s\n\n", h.record.Run(), e.Seq, e.JSON); err != nil {
				return
			}
			last = e.Seq
		}
		if len(events) == 0 {
			if _, err := fmt.Fprint(w, ":\n\n"); err != nil {
				return
			}
		}
		if to.Flush() != nil {
			return
		}
		_ = to.SetWriteDeadline(time.Time{}) // HTTP/2 would reset the idle stream when it passes
		select {
		case <-more:
		case <-alive.C:
		case <-r.Context().Done():
			return
		case <-h.ending.Done():
			return
		}
	}
}

// lastSeen returns the sequence number in an event id of this recording, or 0.
func (h *handler) lastSeen(id string) uint64 {
	number, ok := strings.CutPrefix(id, h.record.Run()+"-")
	if !ok {
		return 0
	}
	seq, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return 0
	}
	return seq
}
