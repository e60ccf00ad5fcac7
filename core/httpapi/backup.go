package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/throttle"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/watch"
)

const pathBackup = "/backup"

// snapshotter is an optional interface of a [Node].
type snapshotter interface{ Snapshot() *fsm.Snapshot }

// getBackup streams this node's whole state at one revision. The snapshot is pinned, so writes
// continue meanwhile. If the backup fails midway, the connection is aborted.
func (h *Handler) getBackup(w *response, r *http.Request, _ string) error {
	n, can := h.node.(snapshotter)
	if !can {
		return &failure{status: http.StatusNotFound, code: codeNotFound, detail: "this node does not support backups"}
	}
	o := node.ReadOptions{Consistency: node.ReadLinearizable}
	if strings.Contains(r.URL.RawQuery, "consistency=") {
		o.Consistency = h.opts.Consistency
	}
	o, err := parseRead(r.URL.RawQuery, o)
	if err != nil {
		return err
	}
	if o.Consistency != node.ReadLinearizable && o.Consistency != node.ReadStale {
		return badRequest(codeUnsupportedConsistency, "the consistency of a backup must be linearizable or stale: the node that receives the request creates it")
	}
	info, _, err := h.awaitRead(w, r, o)
	if err != nil {
		return err
	}
	snapshot := n.Snapshot()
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
	defer h.admittedAuth(w, r).guard(meeting(access.NeedsBackup), revoke)()
	if _, err := snapshot.WriteTo(throttle.NewWriter(sinkWriter{ctx, to})); err != nil {
		panic(http.ErrAbortHandler) // a partial backup must not look complete
	}
	now := h.opts.Now()
	h.lastBackup.Store(&now)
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

// restoreID parses the random id that a client chose for a restore.
func restoreID(arg string) (uint64, error) {
	id, err := strconv.ParseUint(arg, 10, 64)
	if err != nil || id == 0 {
		return 0, badRequest(codeInvalidParameter, "invalid restore id %s: choose a random positive integer", quote(arg))
	}
	return id, nil
}

// putRestorePart stages a part of a backup in the log.
func (h *Handler) putRestorePart(w *response, r *http.Request, arg string) error {
	id, err := restoreID(arg)
	if err != nil {
		return err
	}
	values, _ := url.ParseQuery(r.URL.RawQuery) // it was parsed before
	offset, err := strconv.ParseUint(values.Get("offset"), 10, 64)
	if err != nil {
		return badRequest(codeInvalidParameter, "offset is missing or not a whole number: give the position of the part in the backup")
	}
	if done, err := h.referEarly(w, r); done || err != nil {
		return err
	}
	part, err := h.readBody(w, r)
	if err != nil {
		return err
	}
	if len(part) == 0 {
		return badRequest(codeUnreadableBody, "the part is empty: to abort a restore, use DELETE")
	}
	return h.write(w, r, part, command.StageBackup(id, offset, part), h.sendWritten)
}

// postRestore replaces the whole state with the staged backup.
func (h *Handler) postRestore(w *response, r *http.Request, arg string) error {
	id, err := restoreID(arg)
	if err != nil {
		return err
	}
	if done, err := h.referEarly(w, r); done || err != nil {
		return err
	}
	var req api.RestoreRequest
	body, err := h.readObject(w, r, &req, `{"size":1048576}`)
	if err != nil {
		return err
	}
	return h.write(w, r, body, command.RestoreBackup(id, req.Size, req.Access), h.sendWritten)
}

// deleteRestore discards the staged parts.
func (h *Handler) deleteRestore(w *response, r *http.Request, arg string) error {
	id, err := restoreID(arg)
	if err != nil {
		return err
	}
	if done, err := h.referEarly(w, r); done || err != nil {
		return err
	}
	return h.write(w, r, nil, command.StageBackup(id, 0, nil), h.sendWritten)
}
