package ports

// Nodes join, and report their addresses, with short JSON requests whose contents the cluster records.
// Without TLS, these and their responses carry a CRC-32C in a header. An older release ignores it, and sends
// none. A damaged call fails, and is retried like any that did not arrive.

import (
	"bytes"
	"cmp"
	"hash/crc32"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/forkbikash/keyval/transport/checksum"
)

const (
	headerChecksum = "Keyval-Body-Checksum"

	// requestDamaged takes the place of a response's checksum if the request was not served.
	requestDamaged = "request damaged"

	// maxChecked bounds a body with a checksum, which is held in memory before its client is authenticated.
	maxChecked = 64 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// sumOf returns the checksum of a request's path and body, or of a response's status and body.
func sumOf(head string, body []byte) string {
	return strconv.FormatUint(uint64(crc32.Update(crc32.Checksum([]byte(head), castagnoli), castagnoli, body)), 16)
}

// readChecked reads a body, which must match the checksum in header.
func readChecked(header http.Header, head string, body io.Reader) (io.ReadCloser, error) {
	b, err := io.ReadAll(io.LimitReader(body, maxChecked+1))
	if err == nil && (len(b) > maxChecked || sumOf(head, b) != header.Get(headerChecksum)) {
		err = checksum.ErrDamaged
	}
	return io.NopCloser(bytes.NewReader(b)), err
}

// checkedCalls is the caller's side.
type checkedCalls struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (c checkedCalls) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Header.Get("Content-Type") != "application/json" || r.ContentLength > maxChecked || r.Body != nil && r.GetBody == nil {
		return c.next.RoundTrip(r)
	}
	var body []byte
	if r.Body != nil {
		copied, _ := r.GetBody() // it is in memory
		body, _ = io.ReadAll(copied)
	}
	r = r.Clone(r.Context())
	r.Header.Set(headerChecksum, sumOf(r.URL.Path, body))
	r.Header.Set("Accept-Encoding", "identity")
	resp, err := c.next.RoundTrip(r)
	if err != nil || resp.Header[headerChecksum] == nil {
		return resp, err
	}
	defer resp.Body.Close() //nolint:errcheck // it is only read
	if resp.Body, err = readChecked(resp.Header, strconv.Itoa(resp.StatusCode), resp.Body); err != nil {
		return nil, err
	}
	return resp, nil
}

// checkCalls is the middleware of the node that is called.
func checkCalls(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil || r.Header[headerChecksum] == nil {
			next.ServeHTTP(w, r)
			return
		}
		body, err := readChecked(r.Header, r.URL.Path, r.Body)
		if err != nil {
			w.Header().Set(headerChecksum, requestDamaged)
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		r = r.WithContext(r.Context()) // a copy
		r.Body = body
		held := &heldResponse{w: w}
		next.ServeHTTP(held, r)
		if !held.released {
			w.Header().Set(headerChecksum, sumOf(strconv.Itoa(cmp.Or(held.status, http.StatusOK)), held.body))
			held.release()
		}
	})
}

// heldResponse holds a response back until its checksum is known. One that is long, or is flushed, gets none.
type heldResponse struct {
	w        http.ResponseWriter
	status   int
	body     []byte
	released bool
}

func (h *heldResponse) Header() http.Header { return h.w.Header() }

func (h *heldResponse) WriteHeader(status int) { h.status = cmp.Or(h.status, status) }

func (h *heldResponse) Write(p []byte) (int, error) {
	if h.released || len(h.body)+len(p) > maxChecked {
		h.release()
		return h.w.Write(p)
	}
	h.body = append(h.body, p...)
	return len(p), nil
}

func (h *heldResponse) release() {
	if !h.released {
		h.released = true
		h.w.WriteHeader(cmp.Or(h.status, http.StatusOK))
		_, _ = h.w.Write(h.body) // fails only if the client is gone
	}
}

// FlushError is for [http.ResponseController].
func (h *heldResponse) FlushError() error {
	h.release()
	return http.NewResponseController(h.w).Flush()
}

// SetWriteDeadline is for [http.ResponseController].
func (h *heldResponse) SetWriteDeadline(t time.Time) error {
	return http.NewResponseController(h.w).SetWriteDeadline(t)
}
