package httpapi

import (
	"context"
	"errors"
	"math"
	"net/http"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

const (
	pathLogBase = "/log/base"

	// logPageBytes is the size of entries after which a response ends. An archiver holds several copies of them.
	logPageBytes = 2 << 20
)

type logArgs struct {
	after    uint64
	received time.Time // before the read barrier
}

// parseGetLog asks for a linearizable read, so that a partitioned member cannot look idle.
func (h *Handler) parseGetLog(r *http.Request, _ string) (logArgs, node.ReadOptions, error) {
	p := parseParameters(r.URL.RawQuery)
	after := p.number("after", "the index of a log entry", 0, math.MaxUint64)
	return logArgs{after, h.opts.Now()}, node.ReadOptions{Consistency: node.ReadLinearizable}, p.err
}

func (h *Handler) getLog(w *response, r *http.Request, a logArgs, _ readInfo) error {
	// The entries are read before their size is known. The reservation grows with their encoding.
	if err := h.memory.reserve(w, r, logPageBytes); err != nil {
		return err
	}
	c, err := h.node.Committed(r.Context(), a.after, logPageBytes)
	if errors.Is(err, node.ErrLogGone) {
		return &failure{status: http.StatusGone, code: api.CodeLogGone, detail: err.Error() + ": ask another member, or start again from a new base"}
	}
	if err != nil {
		return readFailure(err)
	}
	if err := w.caller.Recheck(); err != nil { // the entries may include the caller's revocation
		return err
	}
	entries, size := make([]api.LogEntry, len(c.Entries)), 0
	for i, l := range c.Entries {
		entries[i] = api.LogEntry{Index: l.Index, Term: l.Term, Type: uint8(l.Type), Data: l.Data}
		size += len(l.Data)
	}
	if err := h.memory.reserve(w, r, size*4/3); err != nil {
		return err
	}
	return w.sendJSON(http.StatusOK, typeJSON, api.Log{
		ClusterID: h.clusterID, Previous: entries[0], Entries: entries[1:], More: c.More, Time: a.received,
		Revision: c.Revision, Checksum: c.Checksum,
	})
}

func (h *Handler) getLogBase(w *response, r *http.Request, _ logArgs, info readInfo) error {
	ctx, cancel := context.WithTimeout(r.Context(), h.opts.RequestTimeout)
	defer cancel()
	base, err := h.node.LogBase(ctx)
	if err != nil {
		return readFailure(err)
	}
	return h.sendBackup(w, r, base, info)
}
