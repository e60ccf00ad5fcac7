// Package reply writes the responses that a node sends outside its API, such as while it starts.
package reply

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strconv"

	"github.com/forkbikash/keyval/client/api"
)

// LivePath is etcd's liveness endpoint.
const LivePath = "/livez"

// Live answers a request for [LivePath].
func Live(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, "ok\n") // the client may be gone
}

// NewProblem returns an error response in the form of the API.
func NewProblem(status int, code, detail string) *api.Problem {
	return &api.Problem{Type: "about:blank", Title: http.StatusText(status), Status: status, Code: code, Detail: detail}
}

// Problem writes p.
func Problem(w http.ResponseWriter, p *api.Problem) { write(w, p.Status, api.ProblemType, p) }

// PermissionDenied is gRPC's code of that name.
const PermissionDenied = 7

// Status answers a gRPC call with an error, whose text must be printable ASCII without a percent sign.
func Status[Code ~uint32 | int](w http.ResponseWriter, code Code, text string) {
	w.Header().Set("Content-Type", "application/grpc")
	w.Header().Set("Grpc-Status", strconv.Itoa(int(code)))
	w.Header().Set("Grpc-Message", text)
}

// JSON writes body.
func JSON(w http.ResponseWriter, status int, body any) { write(w, status, "application/json", body) }

func write(w http.ResponseWriter, status int, mediaType string, body any) {
	w.Header().Set("Content-Type", mediaType)
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // the client may be gone
}

// Record returns the response of h to r, which is served in process.
func Record(h http.Handler, r *http.Request) (status int, body []byte) {
	w := &recorder{status: http.StatusOK, header: http.Header{}}
	h.ServeHTTP(w, r)
	return w.status, w.Bytes()
}

type recorder struct {
	bytes.Buffer
	status int
	header http.Header
}

func (w *recorder) Header() http.Header    { return w.header }
func (w *recorder) WriteHeader(status int) { w.status = status }
