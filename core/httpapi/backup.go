package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/watch"
)

const pathBackup = "/backup"

func parseGetBackup(r *http.Request, arg string) (string, node.ReadOptions, error) {
	o, err := parseReadOptions(r.URL.RawQuery, node.ReadLinearizable)
	if err == nil && o.Consistency != node.ReadLinearizable && o.Consistency != node.ReadStale {
		err = badRequest(api.CodeUnsupportedConsistency, "the consistency of a backup must be linearizable or stale: the node that receives the request creates it")
	}
	o.Backup = true
	return arg, o, err
}

// getBackup streams this node's whole state at one revision. The snapshot is pinned, so writes
// continue meanwhile. If the backup fails midway, the connection is aborted.
func (h *Handler) getBackup(w *response, r *http.Request, _ string, info readInfo) error {
	return h.sendBackup(w, r, h.node.State().Backup(), info)
}

// sendBackup streams a snapshot, and releases it.
func (h *Handler) sendBackup(w *response, r *http.Request, snapshot *fsm.Snapshot, info readInfo) error {
	defer snapshot.Release()
	revision := snapshot.Summary().Revision
	header := w.Header()
	setReadHeaders(header, info, node.Read{Revision: revision, Term: h.node.Term()})
	header[contentType] = typeBytes
	header["Content-Disposition"] = []string{fmt.Sprintf(`attachment; filename="keyval-%d.backup"`, revision)}
	w.setCommon(header)
	w.WriteHeader(http.StatusOK)
	if r.Method == http.MethodHead {
		return nil
	}
	to := responseSink{w, http.NewResponseController(w.ResponseWriter)}
	defer to.armDeadline()
	ctx, revoke := context.WithCancelCause(context.Background())
	defer revoke(nil)
	defer w.streamCaller().AfterRevoked(nil, revoke)()
	if err := w.caller.WriteBackup(sinkWriter{ctx, to}, draining{snapshot}, revision); err != nil {
		panic(http.ErrAbortHandler) // a partial backup must not look complete
	}
	return nil
}

// draining is a snapshot that is written only once.
type draining struct{ *fsm.Snapshot }

func (d draining) WriteTo(w io.Writer) (int64, error) { return d.Drain(w) }

// sinkWriter writes in chunks, each with its own write deadline, until ctx ends.
type sinkWriter struct {
	ctx context.Context
	to  sink
}

func (s sinkWriter) Write(b []byte) (n int, err error) {
	for piece := range slices.Chunk(b, watch.ChunkBytes) {
		if err := context.Cause(s.ctx); err != nil {
			return n, err
		}
		if err := s.to.write(piece); err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}
