package httpapi

import (
	"encoding/json"
	"net/http"
	"strconv"
	"sync"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/service"
)

// response is a ResponseWriter that holds the state of a request, such as whether the response has
// started.
type response struct {
	http.ResponseWriter
	from      *sender
	started   bool
	status    int             // valid once started
	code      string          // problem code, if the request failed
	body      []byte          // request body, if it is needed for the audit log
	readOnly  bool            // it changes nothing despite its method, so the audit log and lost writes leave it out
	route     string          // empty if no route matched
	resource  *resource       // nil if the request was not routed by its path
	probe     *probe          // checks whether the client is still connected; may be nil
	reserved  int64           // bytes reserved from the handler's memory
	answering int64           // likewise; see admitAnswer
	stream    *service.Caller // of the stream that carries the request; nil if there is none
	client    departure       // only for a write
	proof     proof
	caller    service.Caller // refers to proof, so it must not outlive the request
	place     ratelimit.Place
	traceEnd  func(TraceEnd) // ends the trace; nil if the request is not traced
}

// sender is what the headers of a response tell about its node.
type sender struct {
	node              Node
	nodeID, clusterID []string // as header values, shared by all responses
}

var responsePool = sync.Pool{New: func() any { return new(response) }}

// newResponse returns the response to r. Stream is the caller of the stream that carries r, or nil.
func (h *Handler) newResponse(rw http.ResponseWriter, r *http.Request, stream *service.Caller) *response {
	w := responsePool.Get().(*response)
	w.ResponseWriter, w.from, w.stream, w.proof = rw, &h.sender, stream, proof{h, r}
	w.caller = h.service.NewRequest(r.Context(), w.proof.origin(), stream)
	return w
}

func (w *response) release() {
	*w = response{}
	responsePool.Put(w)
}

// isStreamResult reports whether w is the result of an operation on a stream.
func (w *response) isStreamResult() bool { return w.stream != nil }

func (w *response) WriteHeader(status int) {
	w.started, w.status = true, status
	if status >= http.StatusBadRequest && status != http.StatusUnauthorized {
		delete(w.Header(), "Set-Cookie") // after a failed logout, the browser needs its login to try again
	}
	if w.probe != nil {
		w.probe.end()
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *response) Write(b []byte) (int, error) {
	w.started = true
	return w.ResponseWriter.Write(b)
}

// Unwrap returns the underlying writer, for http.ResponseController.
func (w *response) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Header values that all responses share, so that setting them does not allocate. They must not be
// modified; appending to one makes a copy.
var (
	typeJSON    = []string{"application/json"}
	typeProblem = []string{"application/problem+json"}
	typeBytes   = []string{"application/octet-stream"}
	noStore     = []string{"no-store"}
	noSniff     = []string{"nosniff"}
	base64Value = []string{"base64"}
	levels      = [...][]string{
		node.ReadStale:        {node.ReadStale.String()},
		node.ReadLeader:       {node.ReadLeader.String()},
		node.ReadLinearizable: {node.ReadLinearizable.String()},
		node.ReadStrong:       {node.ReadStrong.String()},
	}
)

// Header keys in the canonical form of http.Header.
const (
	contentType = "Content-Type"
	etag        = "Etag"
)

// chunkedAbove is slightly below the size at which net/http stops setting Content-Length itself.
const chunkedAbove = 2000

// setCommon sets the headers that all responses have.
func (w *response) setCommon(header http.Header) {
	header["Cache-Control"] = noStore
	header["X-Content-Type-Options"] = noSniff
	if header[headerNode] == nil {
		header[headerNode] = w.from.nodeID
	}
	header[api.HeaderCluster] = w.from.clusterID
}

// send writes a response. The caller has already set all headers except the common ones.
func (w *response) send(status int, mediaType []string, body []byte) {
	header := w.Header()
	if mediaType != nil {
		header[contentType] = mediaType
	}
	w.setCommon(header)
	if len(body) > chunkedAbove || status >= http.StatusBadRequest { // respondEarly flushes an error
		header["Content-Length"] = []string{strconv.Itoa(len(body))}
	}
	w.WriteHeader(status)
	if len(body) > 0 {
		_, _ = w.Write(body) // fails only if the client is gone
	}
}

func (w *response) sendJSON(status int, mediaType []string, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	w.send(status, mediaType, append(body, '\n'))
	return nil
}
