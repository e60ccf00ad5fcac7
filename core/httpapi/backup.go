package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/throttle"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/watch"
)

const pathBackup = "/backup"

// backedUp is what nodes offer since a later release.
type backedUp interface{ Snapshot() *fsm.Snapshot }

// getBackup sends everything that this node has at one revision. It is pinned, so that writes go
// on meanwhile. If it breaks off, so does the connection.
func (h *Handler) getBackup(w *answer, r *http.Request, _ string) error {
	n, can := h.node.(backedUp)
	if !can {
		return &failure{status: http.StatusNotFound, code: codeNotFound, detail: "this node makes no backups"}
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
		return badRequest(codeUnsupportedConsistency, "a backup is linearizable or stale, and made by the node that is asked")
	}
	how, _, err := h.awaitRead(w, r, o)
	if err != nil {
		return err
	}
	snapshot := n.Snapshot()
	defer snapshot.Release()
	revision := snapshot.Summary().Revision
	header := w.Header()
	setReadHeaders(header, how, node.Read{Revision: revision, Term: h.node.Term()})
	header[contentType] = typeBytes
	header["Content-Disposition"] = []string{fmt.Sprintf(`attachment; filename="keyval-%d.backup"`, revision)}
	h.setCommon(header)
	w.WriteHeader(http.StatusOK)
	if r.Method == http.MethodHead {
		return nil
	}
	to := answerSink{w, http.NewResponseController(w.ResponseWriter)}
	defer to.armDeadline()
	ctx, revoke := context.WithCancelCause(context.Background())
	defer revoke(nil)
	defer h.admitted(w, r).guard(backups.check, revoke)()
	if _, err := snapshot.WriteTo(throttle.NewWriter(sinkWriter{ctx, to})); err != nil {
		panic(http.ErrAbortHandler) // half a backup must not end as a whole one does
	}
	now := h.opts.Now()
	h.backedUp.Store(&now)
	return nil
}

// sinkWriter writes in pieces, each within the time that a client has for one, until ctx ends.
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

// restoreID is the number that a client draws for a restoration.
func restoreID(arg string) (uint64, error) {
	id, err := strconv.ParseUint(arg, 10, 64)
	if err != nil || id == 0 {
		return 0, badRequest(codeInvalidParameter, "%s is no number for a restoration: draw a whole one above 0", quote(arg))
	}
	return id, nil
}
