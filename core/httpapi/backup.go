package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/internal/throttle"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/core/watch"
)

const pathBackup = "/backup"

func parseGetBackup(r *http.Request, arg string) (string, node.ReadOptions, error) {
	o, err := parseReadOptions(r.URL.RawQuery, node.ReadLinearizable)
	if err == nil && o.Consistency != node.ReadLinearizable && o.Consistency != node.ReadStale {
		err = badRequest(codeUnsupportedConsistency, "the consistency of a backup must be linearizable or stale: the node that receives the request creates it")
	}
	return arg, o, err
}

// getBackup streams this node's whole state at one revision. The snapshot is pinned, so writes
// continue meanwhile. If the backup fails midway, the connection is aborted.
func (h *Handler) getBackup(w *response, r *http.Request, _ string, info readInfo) error {
	snapshot := h.optional.snapshots.Snapshot()
	defer snapshot.Release()
	revision := snapshot.Summary().Revision
	header := w.Header()
	setReadHeaders(header, info, node.Read{Revision: revision, Term: h.node.Term()})
	header[contentType] = typeBytes
	header["Content-Disposition"] = []string{fmt.Sprintf(`attachment; filename="keyval-%d.backup"`, revision)}
	h.setCommon(header)
	w.WriteHeader(http.StatusOK)
	if r.Method == http.MethodHead {
		return nil
	}
	to := responseSink{w, http.NewResponseController(w.ResponseWriter)}
	defer to.armDeadline()
	ctx, revoke := context.WithCancelCause(context.Background())
	defer revoke(nil)
	defer w.streamCaller().AfterRevoked(nil, revoke)()
	if err := h.WriteBackup(&w.caller, sinkWriter{ctx, to}, snapshot, revision); err != nil {
		panic(http.ErrAbortHandler) // a partial backup must not look complete
	}
	return nil
}

// WriteBackup writes a backup of a revision for a caller, slowly enough to leave CPU time for other
// requests. It reports a complete one to the metrics and to [Options.OnBackup].
func (h *Handler) WriteBackup(c *service.Caller, to io.Writer, backup io.WriterTo, revision uint64) error {
	if _, err := backup.WriteTo(throttle.NewWriter(to)); err != nil {
		return err
	}
	now := h.opts.Now()
	h.lastBackup.Store(&now)
	if h.opts.OnBackup != nil {
		h.opts.OnBackup(c.Name(""), revision)
	}
	return nil
}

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

// parseRestoreID parses the random id that a client chose for a restore.
func parseRestoreID(_ *http.Request, arg string) (uint64, error) {
	id, err := strconv.ParseUint(arg, 10, 64)
	if err != nil || id == 0 {
		return 0, badRequest(codeInvalidParameter, "invalid restore id %s: choose a random positive integer", quote(arg))
	}
	return id, nil
}

// restorePart is the parsed path and query of a part of a backup.
type restorePart struct{ id, offset uint64 }

func parseRestorePart(r *http.Request, arg string) (p restorePart, err error) {
	if p.id, err = parseRestoreID(r, arg); err != nil {
		return p, err
	}
	if p.offset, err = strconv.ParseUint(r.URL.Query().Get("offset"), 10, 64); err != nil {
		return p, badRequest(codeInvalidParameter, "offset is missing or not a whole number: give the position of the part in the backup")
	}
	return p, nil
}

// putRestorePart stages a part of a backup in the log.
func (h *Handler) putRestorePart(_ *response, _ *http.Request, p restorePart, body []byte) (proposal, error) {
	if len(body) == 0 {
		return proposal{}, badRequest(codeUnreadableBody, "the part is empty: to abort a restore, use DELETE")
	}
	return proposal{command: command.StageBackup(p.id, p.offset, body), reply: h.sendWritten}, nil
}

// postRestore replaces the whole state with the staged backup.
func (h *Handler) postRestore(_ *response, _ *http.Request, id uint64, body []byte) (proposal, error) {
	var req api.RestoreRequest
	if err := decodeObject(body, &req, `{"size":1048576}`); err != nil {
		return proposal{}, err
	}
	return proposal{command: command.RestoreBackup(id, req.Size, req.Access), reply: h.sendWritten}, nil
}

// deleteRestore discards the staged parts.
func (h *Handler) deleteRestore(_ *response, _ *http.Request, id uint64, _ []byte) (proposal, error) {
	return proposal{command: command.StageBackup(id, 0, nil), reply: h.sendWritten}, nil
}
