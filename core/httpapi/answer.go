package httpapi

import (
	"encoding/json"
	"net/http"
	"strconv"
	"sync"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
)

// answer is a ResponseWriter that knows whether an answer has begun.
type answer struct {
	http.ResponseWriter
	started  bool
	status   int       // once it has begun
	code     string    // of the problem that it is
	body     []byte    // of the request, if it is written down what that is for
	route    string    // of the request; empty if there is none
	rule     rule      // of the route, once the request is admitted
	question *question // to a client that may have left; nil for none
	held     int64     // of the handler's memory
	sender   *sender   // who is answered; nil until somebody needs to know
	place    ratelimit.Place
	followed func(TraceEnd) // is told how it ended; nil for nobody
}

var answers = sync.Pool{New: func() any { return new(answer) }}

func newAnswer(w http.ResponseWriter) *answer {
	a := answers.Get().(*answer)
	a.ResponseWriter = w
	return a
}

func (a *answer) release() {
	*a = answer{}
	answers.Put(a)
}

// isResult says whether it is the result of an operation on a stream.
func (a *answer) isResult() bool {
	_, is := a.ResponseWriter.(*recorder)
	return is
}

func (a *answer) WriteHeader(status int) {
	a.started, a.status = true, status
	if a.question != nil {
		a.question.end()
	}
	a.ResponseWriter.WriteHeader(status)
}

func (a *answer) Write(b []byte) (int, error) {
	a.started = true
	return a.ResponseWriter.Write(b)
}

// Unwrap lets http.ResponseController through.
func (a *answer) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// Header values that all answers share, so that setting them costs nothing.
// Nobody may write to them; whoever adds to a header gets a copy.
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

// Keys of headers, as http.Header stores them.
const (
	contentType = "Content-Type"
	etag        = "Etag"
)

// chunkedAbove is a bit under the size at which net/http stops counting an
// answer's length by itself.
const chunkedAbove = 2000

// setCommon sets the headers that all answers have.
func (h *Handler) setCommon(header http.Header) {
	header["Cache-Control"] = noStore
	header["X-Content-Type-Options"] = noSniff
	if header[headerNode] == nil {
		header[headerNode] = h.nodeID
	}
	header[api.HeaderCluster] = h.inCluster
}

// send writes an answer. Its headers beyond the common ones are already set.
func (h *Handler) send(w *answer, status int, mediaType []string, body []byte) {
	header := w.Header()
	if mediaType != nil {
		header[contentType] = mediaType
	}
	h.setCommon(header)
	if len(body) > chunkedAbove {
		header["Content-Length"] = []string{strconv.Itoa(len(body))}
	}
	w.WriteHeader(status)
	if len(body) > 0 {
		_, _ = w.Write(body) // the client is gone, and nobody else to tell
	}
}

func (h *Handler) sendJSON(w *answer, status int, mediaType []string, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	h.send(w, status, mediaType, append(body, '\n'))
	return nil
}
